import { type RetentionPlan } from "#core/store/maintenance.ts";
import { isLockTimeout } from "../../db/errors.ts";
import { raiseFloor } from "../log/floor.ts";
import { IS_MONTHLY_PARTITION, MONTHLY_PARTITIONS } from "./partitions.ts";
import { type Database } from "../../db/pool.ts";
import { transaction, type Tx } from "../../db/tx.ts";

/** The outcome for a monthly partition that is older than the cutoff. */
export type RetiredPartition = {
  readonly name: string;
} & (
  | {
      /** "needed": kept, because some of its events may still be in Kafka or have deliveries that can be retried. */
      readonly outcome: "detached" | "dropped" | "needed";
    }
  | { readonly outcome: "failed"; readonly error: unknown }
);

/** Implements `StoreMaintenance.retentionTime`. */
export async function safeRetentionTime(db: Database, clock: Date): Promise<Date> {
  const { rows } = await db.pool.query<{ time: Date }>({
    text: `select coalesce(max(occurred_at), least($1::timestamptz, now())) as time
      from events.event where occurred_at <= least($1::timestamptz, now())`,
    values: [clock],
  });
  return rows[0]!.time;
}

/**
 * Detaches, and optionally drops, the monthly partitions that end at or before the cutoff, and returns the outcome for
 * each. Each has its own transaction, which also deletes its rollups and row groups and raises the log floor. Safe to
 * call from several processes at once.
 *
 * A failure does not stop the other partitions, except for a lock timeout (5 s), because other sessions queue behind
 * the lock request. Call it again later.
 */
export async function retirePartitions(
  db: Database,
  plan: RetentionPlan,
): Promise<readonly RetiredPartition[]> {
  const { rows } = await db.pool.query<{ name: string }>(
    `select relname as name from ${MONTHLY_PARTITIONS} order by relname`,
  );
  const retired: RetiredPartition[] = [];
  for (const { name } of rows) {
    if (endOf(name) > plan.cutoff.getTime()) break;
    try {
      const outcome = await transaction(db, (tx) => retire(tx, name, plan));
      if (outcome !== undefined) retired.push({ name, outcome });
    } catch (error) {
      retired.push({ name, outcome: "failed", error });
      if (isLockTimeout(error)) break;
    }
  }
  return retired;
}

/** The first instant of a partition's month. */
function startOf(name: string): Date {
  return new Date(Date.UTC(Number(name.slice(6, 10)), Number(name.slice(11, 13)) - 1));
}

/** The first instant after a partition's month. */
function endOf(name: string): number {
  return Date.UTC(Number(name.slice(6, 10)), Number(name.slice(11, 13)));
}

// DDL takes no parameters. The name matches IS_MONTHLY_PARTITION, so it is safe to interpolate. DETACH CONCURRENTLY is
// not allowed on a table with a default partition.
async function retire(
  tx: Tx,
  name: string,
  { loggedSince, drop }: RetentionPlan,
): Promise<Exclude<RetiredPartition["outcome"], "failed"> | undefined> {
  await tx.query({ text: "set local lock_timeout = '5s'" });
  await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.partitions'))" });
  const attached = await tx.query({
    text: "select 1 from pg_class where oid = to_regclass($1) and relispartition",
    values: [`events.${name}`],
  });
  if (attached.rowCount !== 1) return undefined;
  // Blocks inserts between the check and the detach. Writes to such an old partition are rare.
  await tx.query({ text: `lock table events.${name} in share mode` });
  // Few pages match, if any, and the BRIN index finds them.
  await tx.query({ text: "set local enable_seqscan = off" });
  const needed = await tx.query({
    // A replayed event keeps its original receive_time, but was written to Kafka shortly before its stored_at.
    text: `select from events.${name} where (receive_time at time zone 'UTC') >= ($1::timestamptz at time zone 'UTC')
      or (stored_at at time zone 'UTC') >= ($1::timestamptz at time zone 'UTC') limit 1`,
    values: [loggedSince],
  });
  if (needed.rowCount === 1) return "needed";
  // Any delivery that is still recorded can be retried, unless its subscription was deleted.
  const deliveries = await tx.query({
    text: `select from delivery.delivery join delivery.subscription on key = subscription
      where occurred_at >= $1 and occurred_at < $2 and deleted_at is null limit 1`,
    values: [startOf(name), new Date(endOf(name))],
  });
  if (deliveries.rowCount === 1) return "needed";
  await raiseFloor(tx, name);
  await tx.query({ text: `alter table events.event detach partition events.${name}` });
  // Rollups and row groups must match the table. Any transaction that was adding to this month's has released the
  // partition by now.
  const month = [startOf(name), new Date(endOf(name))];
  await tx.query({ text: "delete from events.rollup where hour >= $1 and hour < $2", values: month });
  await tx.query({ text: "delete from events.row_group where day >= $1 and day < $2", values: month });
  if (!drop) return "detached";
  await tx.query({ text: `drop table events.${name}` });
  return "dropped";
}

/** Counts the monthly partitions that have been detached but not dropped. */
export async function countDetached(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    `select count(*)::int as count from pg_class
     where relnamespace = 'events'::regnamespace and relkind = 'r' and not relispartition and ${IS_MONTHLY_PARTITION}`,
  );
  return rows[0]!.count;
}

const DELETE_BATCH_SIZE = 10_000;

// The oldest partition bounds the keys that are checked. Below it, only rows in the default partition still need theirs.
const DELETE_TIMELESS_KEYS = `
delete from events.timeless_key where ctid = any(array(
  select ctid from events.timeless_key as expired
  where occurred_at < least($1::timestamptz,
      (select min(to_date(relname, '"event_"YYYY"_"MM'))::timestamp at time zone 'UTC' from ${MONTHLY_PARTITIONS}))
    and not exists (select from events.event where event.occurred_at = expired.occurred_at offset 0)
  limit ${DELETE_BATCH_SIZE} for update skip locked))`;

/** Deletes the deduplication keys of events without a time that retention has removed. */
export async function deleteTimelessKeys(
  db: Database,
  { cutoff }: Pick<RetentionPlan, "cutoff">,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const { rowCount } = await db.pool.query({ text: DELETE_TIMELESS_KEYS, values: [cutoff] });
    if ((rowCount ?? 0) < DELETE_BATCH_SIZE) return;
  }
}
