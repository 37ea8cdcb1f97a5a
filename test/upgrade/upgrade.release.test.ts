/** @module-tag kafka */
import { VERSIONS } from "../support/programs/released.ts";
import { describeUpgrades } from "./upgrade.suite.ts";

describeUpgrades(VERSIONS);
