import { testPostgresStore } from "./postgres/conformance.suite.ts";

// The release tier tries more of the random cases.
testPostgresStore(0.05);
