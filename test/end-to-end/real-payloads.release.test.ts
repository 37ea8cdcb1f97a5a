import { testRealPayloads } from "./real-payloads.suite.ts";

testRealPayloads(10_000);
