import { MINIMUM } from "#postgres/db/version-gate.ts";

import { describeRollingUpgrades } from "./rolling.suite.ts";

describeRollingUpgrades([MINIMUM.version]);
