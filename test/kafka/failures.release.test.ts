/** @module-tag kafka */
import { describeAgain } from "../support/describe-again.ts";

describeAgain(
  "deliveries/failures.slow.test.ts",
  "workers/failures.slow.test.ts",
  "workers/redrive-crash.slow.test.ts",
);
