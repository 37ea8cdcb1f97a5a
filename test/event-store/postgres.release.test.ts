import { testPostgresStore } from "./postgres/conformance.suite.ts";

testPostgresStore(1);
