import { INSTALLED_LIBRARIES } from "../../support/outbox/inbox-libraries.ts";
import { testScenarios } from "./runner.suite.ts";
import { conformanceOf, installForSuite } from "./typescript.ts";

// docs/reference/inbox.md lists the versions of this file and of older-libraries.release.test.ts.

const folder = installForSuite([
  "pg@8.23.1",
  "kysely@0.29.10",
  "kysely-postgres-js@5.0.1",
  "postgres@3.4.12",
]);

testScenarios(
  [
    ...INSTALLED_LIBRARIES.map((library) => conformanceOf(library)),
    conformanceOf("Kysely on postgres.js", folder),
  ],
  12,
);
