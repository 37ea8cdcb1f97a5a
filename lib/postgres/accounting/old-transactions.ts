import { type Database } from "../db/pool.ts";

/** Something that keeps vacuum from removing dead rows in Weir's database. */
export interface OldTransaction {
  readonly kind: "session" | "prepared" | "slot";
  /** The session's process id, the prepared transaction's id, or the replication slot's name. */
  readonly id: string;
  /** Null for a slot, and for another role's session unless Weir's role has pg_read_all_stats. */
  readonly ageMs: number | null;
  /** How many writing transactions have begun since. Every role can see that. */
  readonly transactions: number;
}

/** What counts as old: `ageMs` if the age is known, and otherwise `transactions`. */
export type AgeLimits = Readonly<Record<"ageMs" | "transactions", number>>;

// A snapshot counts in its own database, or in all if it is a standby's. A transaction that has written counts in all,
// because every later snapshot includes it. Those snapshots then seem as old, so the writer is listed first. A running
// vacuum holds nothing back.
const FIND = `
select kind, id, "ageMs", transactions from (
  select 'session', pid::text, xact_start, greatest(age(backend_xid),
    case when datname is null or datname = current_database() then age(backend_xmin) end), age(backend_xid)
  from pg_stat_activity where pid <> pg_backend_pid() and pid not in (select pid from pg_stat_progress_vacuum)
  union all
  select 'prepared', transaction::text, prepared, age(transaction), age(transaction) from pg_prepared_xacts
  union all
  select 'slot', slot_name::text, null, greatest(age(xmin), age(catalog_xmin)), null from pg_replication_slots
) as blocker (kind, id, since, transactions, written),
  lateral (select extract(epoch from now() - since)::float8 * 1000 as "ageMs") as age
where transactions is not null and coalesce("ageMs" >= $1, transactions >= $2)
order by transactions desc, written desc nulls last, since, id`;

/** Lists what holds vacuum back, oldest first. */
export async function findOldTransactions(db: Database, limits: AgeLimits): Promise<OldTransaction[]> {
  return (await db.pool.query<OldTransaction>(FIND, [limits.ageMs, limits.transactions])).rows;
}

/** A table in which vacuum is far behind. */
export interface BloatedTable {
  readonly name: string;
  /** PostgreSQL's estimate. */
  readonly deadRows: number;
}

// Autovacuum lets a share of a table die before it starts, so only what exceeds twice that share counts.
const MOST_BLOATED = `
select relid::regclass::text as name, pg_stat_get_dead_tuples(relid)::float8 as "deadRows"
from (select oid as relid, reloptions from pg_class where relnamespace = to_regnamespace('delivery') and relkind = 'r') as tables
where pg_stat_get_dead_tuples(relid) >= $1 + 2 * pg_stat_get_live_tuples(relid) * coalesce(
  (select option_value from pg_options_to_table(reloptions) where option_name = 'autovacuum_vacuum_scale_factor'),
  current_setting('autovacuum_vacuum_scale_factor'))::float8
order by 2 desc limit 1`;

/** Finds the delivery table with the most dead rows, if it has `excess` more than autovacuum would leave. */
export async function findBloatedTable(db: Database, excess: number): Promise<BloatedTable | undefined> {
  return (await db.pool.query<BloatedTable>(MOST_BLOATED, [excess])).rows[0];
}
