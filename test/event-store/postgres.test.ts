import { testPostgresStore } from "./postgres/conformance.suite.ts";

// The release tier tries more of the random cases.
testPostgresStore("main", 0.05);
