import { join } from "node:path";

import { isSkipped as lacksPgBouncer } from "../../support/postgres/pgbouncer.ts";
import { type LibraryName } from "../../support/outbox/inbox-libraries.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import {
  LIBRARY_SCENARIOS,
  OUTAGE_SCENARIOS,
  SESSION_END_SCENARIOS,
  SHUTDOWN_SCENARIOS,
  UNRUN_QUERY_SCENARIOS,
} from "./library-table.ts";
import {
  FAILOVER_SCENARIOS,
  OWN_TRANSACTION_SCENARIOS,
  PERMIT_SCENARIOS,
  PG_POOL_SCENARIOS,
  POOLER_SCENARIOS,
  RECOVERY_SCENARIOS,
  ROLLBACK_SCENARIOS,
  SHARING_SCENARIOS,
} from "./pool-table.ts";
import { type Variant } from "./runner.suite.ts";
import { type Scenario } from "./scenario.ts";

/** The TypeScript SDK with a library from `folder`. It runs the library's own scenarios, and these others. */
export function variantOf(
  library: LibraryName,
  others: readonly Scenario[],
  folder: string = import.meta.dirname,
): Variant {
  return {
    name: `TypeScript with ${library}`,
    command: [process.execPath, join(import.meta.dirname, "typescript-driver.ts"), library, folder],
    scenarios: [
      ...LIBRARY_SCENARIOS,
      ...others,
      ...(/Kysely|Drizzle|TypeORM/.test(library) ? UNRUN_QUERY_SCENARIOS : []),
      ...(["pg", "Drizzle on pg"].includes(library) ? SESSION_END_SCENARIOS : []),
    ],
  };
}

/** The scenarios about a library's pool and its database server. */
export function poolScenariosOf(library: LibraryName): Scenario[] {
  const hasPgPool = !library.endsWith("postgres.js");
  // The kinds of deadlock do not depend on the library, so one pool that is passed directly and one that is named are enough.
  const hasAllKinds = library === "pg" || library === "a function of Drizzle";
  const exhausted = [...PG_POOL_SCENARIOS, ...(lacksPgBouncer ? [] : POOLER_SCENARIOS)];
  return [
    ...SHARING_SCENARIOS,
    ...(hasPgPool ? exhausted.filter(({ isReleaseOnly }) => hasAllKinds || !isReleaseOnly) : []),
    ...(hasPgPool || library === "Drizzle on postgres.js" ? PERMIT_SCENARIOS : []),
    ...ROLLBACK_SCENARIOS,
    ...RECOVERY_SCENARIOS,
    ...(library === "pg" ? OWN_TRANSACTION_SCENARIOS : []),
    ...FAILOVER_SCENARIOS,
  ];
}

/** The inbox's whole conformance suite for a library. */
export function conformanceOf(library: LibraryName, folder?: string): Variant {
  // The inbox finds the size of these pools by waiting, as a scenario of OUTAGE_SCENARIOS shows.
  const hidesPoolSize = /Kysely|function/.test(library);
  const rows = INBOX_SCENARIOS.filter(({ poolSize }) => !hidesPoolSize || poolSize === undefined);
  return variantOf(
    library,
    [...OUTAGE_SCENARIOS, ...poolScenariosOf(library), ...rows, ...SHUTDOWN_SCENARIOS],
    folder,
  );
}
