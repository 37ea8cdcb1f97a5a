import { LATEST_RELEASE } from "../support/programs/released.ts";
import { describeUpgrades } from "./upgrade.suite.ts";

describeUpgrades([LATEST_RELEASE]);
