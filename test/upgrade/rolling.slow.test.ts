import { MINIMUM } from "#postgres/db/version-gate.ts";

import { describeRollingUpgrades } from "./rolling.suite.ts";

// The oldest supported release meets every version gate.
describeRollingUpgrades([MINIMUM.version]);
