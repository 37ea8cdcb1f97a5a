/** @module-tag kafka */
import { EXAMPLES } from "./examples.ts";
import { describeGuides } from "./guides.ts";

describeGuides(Object.keys(EXAMPLES));
