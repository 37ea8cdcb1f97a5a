import { testRealPayloads } from "./real-payloads.ts";

testRealPayloads(10_000);
