import { LIBRARY_NAMES } from "../../support/outbox/inbox-libraries.ts";
import { testScenarios } from "./runner.suite.ts";
import { conformanceOf, installForSuite } from "./typescript.ts";

// Versions that are about a year old. docs/reference/inbox.md lists them.

const folder = installForSuite([
  "pg@8.16.3",
  "postgres@3.4.7",
  "drizzle-orm@0.44.7",
  "kysely@0.28.7",
  "kysely-postgres-js@3.0.0",
  "typeorm@0.3.27",
  "@prisma/client@6.19.0",
  "@prisma/adapter-pg@6.19.0",
]);
const oldestKysely = installForSuite(["pg@8.16.3", "kysely@0.27.6"]);

testScenarios(
  [
    ...LIBRARY_NAMES.map((library) => conformanceOf(library, folder)),
    { ...conformanceOf("Kysely on pg", oldestKysely), name: "TypeScript with Kysely 0.27 on pg" },
  ],
  12,
);
