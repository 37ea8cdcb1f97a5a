/** @module-tag kafka */
import { describeAgain } from "../../support/describe-again.ts";

describeAgain("server/rpc/buf-curl.slow.test.ts");
