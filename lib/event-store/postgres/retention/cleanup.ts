import { type TimeSpan } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { purgeRemoved } from "#postgres/retention/deliveries.ts";
import { recordShortExpiry } from "#postgres/retention/short-parts.ts";
import { EVENT_HASH_SQL } from "#postgres/schema/keys.ts";

import { JOIN } from "../fetch.ts";
import { changePartitions, lockEvents } from "../partitions/change.ts";
import { mergeSmallGroups } from "../search/row-groups/merge.ts";
import { hasEvents, listAttachedParts, partTable } from "./catalog.ts";

// Other tables have rows that belong to an event, such as its key. They cannot be deleted by their time alone, because events of
// other sources have the same times as the removed events. So a row is deleted only if its event is no longer stored.

const PAGE_ROWS = 10_000;

/** A table whose rows belong to events. */
interface EventRows {
  readonly table: string;
  /** SQL: the id or the hash of a row's event, as text. Together with `occurred_at`, it identifies the event. */
  readonly idOrHash: string;
}

const KEYS: EventRows = { table: "events.timeless_key", idOrHash: "coalesce(event_id, event_hash::text)" };
const UNSUCCESSFUL: EventRows = { table: "delivery.unsuccessful", idOrHash: "event_hash::text" };

/**
 * Deletes what the short retention has left behind before `cutoff`: finished deliveries, the records of unsuccessful ones,
 * and keys. It also merges the row groups that remain of each day. The next call continues one that was interrupted.
 */
export async function cleanUp(
  db: Database,
  sources: readonly string[],
  cutoff: Date,
  signal: AbortSignal,
): Promise<void> {
  await purgeRemoved(db, JOIN, { sources, before: cutoff }, signal);
  await deleteWithoutEvent(db, UNSUCCESSFUL, { from: -Infinity, before: cutoff.getTime() }, signal);
  const { rows } = await db.pool.query<{ day: Date; version: string }>(
    "select day, xmin as version from events.short_cleanup order by day",
  );
  for (const { day, version } of rows) {
    await deleteWithoutEvent(db, KEYS, { from: day.getTime(), before: day.getTime() + DAY_MS }, signal);
    await mergeSmallGroups(db, day, signal);
    // If more of the day was removed meanwhile, the row has a new version and stays.
    await db.pool.query("delete from events.short_cleanup where day = $1 and xmin = $2", [day, version]);
  }
}

/**
 * Drops the parts that a rule covers, if they end by `cutoff` and have no events left. Their sources then have the long
 * retention in that partition.
 */
export async function dropExpiredParts(
  db: Database,
  sources: readonly string[],
  cutoff: number,
): Promise<void> {
  for (const part of await listAttachedParts(db.pool, sources)) {
    if (part.before > cutoff) continue;
    const table = partTable(part);
    await changePartitions(db, async (tx) => {
      const isAttached = (await listAttachedParts(tx)).some(({ id }) => id === part.id);
      if (!isAttached || (await hasEvents(tx, table))) return;
      await lockEvents(tx);
      // An event may have been stored before the lock was granted.
      if (await hasEvents(tx, table)) return;
      await recordShortExpiry(tx, part.id, part.before);
      await tx.query({ text: `drop table events.${table}` });
    });
  }
}

/** Deletes the rows in a span whose event is not stored, a page at a time. */
async function deleteWithoutEvent(
  db: Database,
  { table, idOrHash }: EventRows,
  span: TimeSpan,
  signal: AbortSignal,
): Promise<void> {
  const inRange = "occurred_at >= $1::timestamptz and occurred_at < $2::timestamptz";
  const findEndOfPage = `select ${millisSql("max(occurred_at)")} as time
    from (select occurred_at from ${table} where ${inRange} order by occurred_at limit ${PAGE_ROWS}) as page`;
  // The inner query lists each stored event twice, by its id and by its hash, but only for the times that the page has.
  // NOT IN hashes the stored events once, whatever the planner estimates.
  const remove = `
    delete from ${table} where ctid = any(array(
      select ctid from ${table} where ${inRange} and (occurred_at, ${idOrHash} collate "C") not in (
        select occurred_at, unnest(array[id, ${EVENT_HASH_SQL}::text]) from events.event
        where ${inRange} and occurred_at = any(array(select distinct occurred_at from ${table} where ${inRange})))
      for update skip locked))`;
  let from: Date | string = span.from === -Infinity ? "-infinity" : new Date(span.from);
  for (;;) {
    signal.throwIfAborted();
    const { rows } = await db.pool.query<{ time: number | null }>(findEndOfPage, [
      from,
      new Date(span.before),
    ]);
    const last: number | null = rows[0]!.time;
    if (last === null) return;
    const before = new Date(last + 1);
    await db.pool.query(remove, [from, before]);
    from = before;
  }
}
