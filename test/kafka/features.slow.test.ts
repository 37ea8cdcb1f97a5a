/** @module-tag kafka */
import { describeAgain } from "../support/describe-again.ts";

// The features that read the log themselves. The release tier repeats every file with the tag "both-logs".
describeAgain(
  "end-to-end/awkward-values.slow.test.ts",
  "server/tail/tail.test.ts",
  "server/dead-letters/replay.test.ts",
  "server/dead-letters/copies.slow.test.ts",
);
