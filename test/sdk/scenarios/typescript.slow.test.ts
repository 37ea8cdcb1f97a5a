import { type LibraryName } from "../../support/outbox/inbox-libraries.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { SCENARIOS } from "./table.ts";
import { poolScenariosOf, variantOf } from "./typescript.ts";

const POOL_SCENARIOS = poolScenariosOf("pg").filter(({ isReleaseOnly }) => !isReleaseOnly);

/** Each library once, and one transaction function. libraries.release.test.ts has all the combinations. */
const LIBRARIES: readonly LibraryName[] = [
  "pg",
  "Drizzle on pg",
  "Kysely on pg",
  "Prisma",
  "TypeORM",
  "a function of postgres.js",
];

testScenarios(
  LIBRARIES.map((library) =>
    variantOf(library, library === "pg" ? [...POOL_SCENARIOS, ...INBOX_SCENARIOS, ...SCENARIOS] : []),
  ),
);
