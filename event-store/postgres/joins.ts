import { type Tx } from "#postgres/db/tx.ts";

import { EVENT_COLUMNS } from "./event-row.ts";

// What other SQL may use because the events are in the same database. Everything else goes through `EventStore`. A store
// outside PostgreSQL needs a substitute for `eventByKey` and `storedOffsets`. Their arguments are SQL expressions.

export { type EventRow, toStoredEvent } from "./event-row.ts";
/** `weir doctor` has a connection of its own, and no store. */
export { DETACHED_USAGE } from "./partitions/catalog.ts";
/** Dead letters reuse the compiler for conditions on attributes. */
export { compileFilter } from "./filter/compile.ts";

/**
 * SQL: a lateral subquery for the `EventRow` with a key, which is looked up only if `when` holds. It saves the round
 * trip of `EventWriter.fetch`.
 */
export function eventByKey({
  time,
  source,
  id,
  when = "true",
}: Readonly<Record<"time" | "source" | "id", string>> & { readonly when?: string }): string {
  // LIMIT keeps it a lookup by index, whatever the planner estimates.
  return `select ${EVENT_COLUMNS} from events.event
  where ${when} and occurred_at = ${time} and source = ${source} and id = ${id} limit 1`;
}

/** SQL: a query for the `"offset"` of each event that was stored from a range, at or after `since` if that is given. */
export function storedOffsets({
  topic,
  partition,
  from,
  to,
  since,
}: Readonly<Record<"topic" | "partition" | "from" | "to", string>> & { readonly since?: string }): string {
  return `select "offset" from events.event
  where topic = ${topic} and partition = ${partition} and "offset" >= ${from} and "offset" < ${to}
    ${since === undefined ? "" : `and stored_at >= ${since}::timestamptz`}`;
}

/**
 * Waits for the store's background work on the log, and blocks it until the transaction ends. Call it before moving
 * checkpoints back or clearing them: the trigger that this fires could otherwise deadlock with log/segments.ts.
 */
export async function lockLog(tx: Tx): Promise<void> {
  await tx.query({ text: "select from events.rollup_era where end_offset is null order by era for update" });
}
