import { testPostgresStore } from "./postgres/conformance.suite.ts";

testPostgresStore(0.2);
