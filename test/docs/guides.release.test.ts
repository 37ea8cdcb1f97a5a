/** @module-tag kafka */
import { EXAMPLES } from "./examples.ts";
import { describeGuides } from "./guides.suite.ts";

describeGuides(Object.keys(EXAMPLES));
