/** @module-tag kafka */
import { describeRollingUpgrades, SUPPORTED } from "./rolling.suite.ts";

describeRollingUpgrades(SUPPORTED);
