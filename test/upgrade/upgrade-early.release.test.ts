/** @module-tag kafka */
import { isAtLeast, VERSIONS } from "../support/programs/released.ts";
import { describeUpgrades } from "./upgrade.suite.ts";

describeUpgrades(VERSIONS.filter((version) => !isAtLeast(version, "0.8.0")));
