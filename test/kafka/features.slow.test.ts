/** @module-tag kafka */
import { describeAgain } from "../support/describe-again.ts";

// The features that read the log themselves. The release tier repeats all the others too.
describeAgain("server/tail/tail.test.ts", "server/dead-letters/replay.test.ts");
