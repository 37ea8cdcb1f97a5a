import { testPostgresStore } from "./postgres/conformance.suite.ts";

testPostgresStore("all", 1);
