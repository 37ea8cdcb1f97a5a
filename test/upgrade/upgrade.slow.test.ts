import { LATEST_RELEASE } from "./released.ts";
import { describeUpgrades } from "./upgrade.ts";

describeUpgrades([LATEST_RELEASE]);
