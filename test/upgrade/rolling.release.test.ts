/** @module-tag kafka */
import { describeRollingUpgrade } from "./rolling.ts";

describeRollingUpgrade();
