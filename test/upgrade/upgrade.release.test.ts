/** @module-tag kafka */
import { VERSIONS } from "./released.ts";
import { describeUpgrades } from "./upgrade.ts";

describeUpgrades(VERSIONS);
