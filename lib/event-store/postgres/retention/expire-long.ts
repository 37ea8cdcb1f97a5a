import { type Removal } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { raiseFloor } from "../log/floor.ts";
import { recordLastReceived } from "../log/receive-time.ts";
import { changePartitions, waitingLonger } from "../partitions/change.ts";
import { hasEvents } from "./catalog.ts";

/** A partition that was removed. An empty one is dropped even if the others are only detached. */
export interface RemovedPartition {
  readonly name: string;
  readonly outcome: "detached" | "dropped" | "empty";
}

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
 * Detaches, and optionally drops, the partition of a period. The same transaction deletes its rollups and row groups and
 * raises the log floor. Returns undefined if there is no such partition. Throws a lock timeout if the tables stay in use.
 */
export function removePartition(
  db: Database,
  { from, before }: TimeSpan,
  { drop, preserve }: Omit<Removal<Tx>, "catchUp">,
): Promise<RemovedPartition | undefined> {
  return changePartitions(db, async (tx, existing) => {
    const partition = existing.find((each) => each.from === from && each.before === before);
    if (partition === undefined) return undefined;
    const { name } = partition;
    // It waits only for the batches that are being stored, which a busy installation always has.
    await waitingLonger(tx, () => preserve(tx));
    await raiseFloor(tx, name);
    await recordLastReceived(tx, "long", { table: name, condition: "true", before });
    // DETACH CONCURRENTLY is not allowed on a table with a default partition.
    await tx.query({ text: `alter table events.event detach partition events.${name}` });
    // Rollups and row groups must match the table. Any transaction that was adding to this period's has released the
    // partition by now.
    const values = [new Date(from), new Date(before)];
    await tx.query({ text: "delete from events.rollup where hour >= $1 and hour < $2", values });
    await tx.query({ text: "delete from events.row_group where day >= $1 and day < $2", values });
    const hasRows = await hasEvents(tx, name);
    if (hasRows && !drop) return { name, outcome: "detached" };
    await tx.query({ text: `drop table events.${name}` });
    return { name, outcome: hasRows ? "dropped" : "empty" };
  });
}

const DELETE_BATCH_SIZE = 10_000;

// Rows in the default partition, or stored after their period was removed, still need their keys.
const DELETE_TIMELESS_KEYS = `
delete from events.timeless_key where ctid = any(array(
  select ctid from events.timeless_key as expired
  where occurred_at < $1::timestamptz
    and not exists (select from events.event where event.occurred_at = expired.occurred_at offset 0)
  limit ${DELETE_BATCH_SIZE} for update skip locked))`;

/** Deletes the keys in `events.timeless_key` of the events that retention has removed, up to a time. */
export async function deleteTimelessKeys(db: Database, before: Date, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const { rowCount } = await db.pool.query({ text: DELETE_TIMELESS_KEYS, values: [before] });
    if ((rowCount ?? 0) < DELETE_BATCH_SIZE) return;
  }
}
