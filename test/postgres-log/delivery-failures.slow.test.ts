import { describeAgain } from "../support/describe-again.ts";

describeAgain("deliveries/failures.slow.test.ts");
