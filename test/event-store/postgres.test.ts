import { testPostgresStore } from "./postgres/conformance.suite.ts";

// The slow and release tiers try more of the random cases.
testPostgresStore(0.05);
