import { testPostgresStore } from "./postgres/conformance.ts";

testPostgresStore(1);
