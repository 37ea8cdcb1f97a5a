/** @module-tag kafka */
import { describeStatus } from "./status.suite.ts";

describeStatus("platformatic");
