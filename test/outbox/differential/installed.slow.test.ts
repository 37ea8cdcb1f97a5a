import { SERVICE_NAMES, testDifferences } from "./differential.suite.ts";

testDifferences(SERVICE_NAMES);
