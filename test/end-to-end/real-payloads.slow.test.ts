import { testRealPayloads } from "./real-payloads.ts";

// Each payload once.
testRealPayloads(329);
