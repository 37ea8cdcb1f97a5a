import { testRealPayloads } from "./real-payloads.suite.ts";

// Each payload once.
testRealPayloads(329);
