import { HOUR_MS } from "#core/time-units.ts";
import {
  type AgeLimits,
  findBloatedTable,
  findOldTransactions,
} from "#postgres/accounting/old-transactions.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type StatusFinding } from "./finding.ts";
import { formatWait } from "./problem.ts";

/** Long enough for most backups and reports. */
const OLD: AgeLimits = { ageMs: 2 * HOUR_MS, transactions: 1_000_000 };

/** A younger one is reported once it has kept this many dead rows in one table. Each delivery leaves one or two. */
const HARMFUL: AgeLimits & { readonly deadRows: number } = {
  ageMs: 60_000,
  transactions: 10_000,
  deadRows: 200_000,
};

const KINDS = {
  session: ["The transaction of PostgreSQL's process", "Finish it, or end it with pg_terminate_backend."],
  prepared: ["The prepared transaction", "Find it in pg_prepared_xacts, and commit it or roll it back."],
  slot: ["The replication slot", "Let its reader catch up, or drop it with pg_drop_replication_slot."],
} as const;

/** Warns of the oldest transaction or replication slot that holds vacuum back, if it is very old or has done harm. */
export async function checkVacuum(
  database: Database,
  limits: AgeLimits = OLD,
  harmful: typeof HARMFUL = HARMFUL,
): Promise<StatusFinding[]> {
  const bloated = await findBloatedTable(database, harmful.deadRows);
  const [oldest] = await findOldTransactions(database, bloated ? harmful : limits);
  if (oldest === undefined) return [];
  const { kind, id, ageMs, transactions } = oldest;
  const [subject, remedy] = KINDS[kind];
  const age = ageMs === null ? `${transactions.toLocaleString("en")} transactions` : formatWait(ageMs);
  const title = "A long-running transaction is blocking vacuum";
  const harm = bloated
    ? ` ${bloated.name} has about ${bloated.deadRows.toLocaleString("en")} dead rows.`
    : "";
  const message = `${subject} ${id} has kept dead rows for ${age}, so tables grow and become slower.${harm} ${remedy}`;
  return [{ code: "OLD_TRANSACTION", status: "warning", resource: "", title, message }];
}
