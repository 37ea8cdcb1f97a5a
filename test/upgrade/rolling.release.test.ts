/** @module-tag kafka */
import { isAtLeast, VERSIONS } from "./released.ts";
import { describeRollingUpgrades } from "./rolling.ts";

// Earlier releases must be stopped before an upgrade.
describeRollingUpgrades(VERSIONS.filter((version) => isAtLeast(version, "0.3.0")));
