import { describeAgain } from "../support/describe-again.ts";

describeAgain("server/consumers/consumers.slow.test.ts");
