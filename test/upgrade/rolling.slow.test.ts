import { LATEST_RELEASE } from "./released.ts";
import { describeRollingUpgrades } from "./rolling.ts";

describeRollingUpgrades([LATEST_RELEASE]);
