import { type RetentionLayout } from "#core/retention/expiry.ts";
import { type ShortPart } from "#core/retention/parts.ts";
import { type TimeSpan } from "#core/store/periods.ts";

import { millisSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { readExpectedRule } from "./confirmed-rule.ts";

// Times are in milliseconds since 1970.

/** A part lists this many types of removed events. */
export const MAX_REMOVED_TYPES = 200;

interface Row extends TimeSpan {
  readonly pattern: string;
  readonly isDropped: boolean;
  readonly expired: number | null;
  readonly removed: number | null;
  readonly types: readonly string[] | null;
}

/** SQL: whether a part takes no more events. In PostgreSQL's store, that is whether its table is gone. */
const IS_DROPPED =
  "coalesce(short_part.is_dropped, to_regclass('events.event_short_' || short_part.id) is null)";

const LIST = `
select pattern, ${IS_DROPPED} as "isDropped", ${millisSql("starts")} as from, ${millisSql("ends")} as before,
  ${millisSql("expired_before")} as expired, ${millisSql("removed_before")} as removed, removed_types as types
from consumer.short_part order by starts, id`;

/** Lists the short parts, oldest first, including those that were dropped. Empty if the setting was never used. */
export async function listShortParts(db: Database, signal?: AbortSignal): Promise<readonly ShortPart[]> {
  const rows = await read<Row>(db, { name: "short-parts.list", text: LIST }, signal);
  return rows.map(({ expired, removed, types, ...part }) => ({
    ...part,
    expiredBefore: expired ?? undefined,
    removedBefore: removed ?? undefined,
    removedTypes: types ?? "any",
  }));
}

/** Reads what decides when the stored events expire. */
export async function readRetentionLayout(db: Database, signal?: AbortSignal): Promise<RetentionLayout> {
  return { rule: await readExpectedRule(db), parts: await listShortParts(db, signal) };
}

/** Lists the patterns of the dropped parts that have some time within a span. */
export async function listDroppedPatterns(tx: Tx, { from, before }: TimeSpan): Promise<readonly string[]> {
  const { rows } = await tx.query<{ pattern: string }>({
    text: `select pattern from consumer.short_part where ends > $1 and starts < $2 and ${IS_DROPPED}`,
    values: [new Date(from), new Date(before)],
  });
  return rows.map(({ pattern }) => pattern);
}

/** Records a new part, and returns its id. */
export async function insertShortPart(tx: Tx, pattern: string, { from, before }: TimeSpan): Promise<number> {
  const { rows } = await tx.query<{ id: number }>({
    text: "insert into consumer.short_part (pattern, starts, ends) values ($1, $2, $3) returning id",
    values: [pattern, new Date(from), new Date(before)],
  });
  return rows[0]!.id;
}

/** Ends a part early, but not before the end of what has expired from it. A part that then has no time is forgotten. */
export async function endShortPart(tx: Tx, id: number, end: number): Promise<void> {
  await tx.query({
    text: "update consumer.short_part set ends = greatest($2, expired_before) where id = $1",
    values: [id, new Date(end)],
  });
  await tx.query({ text: "delete from consumer.short_part where id = $1 and ends <= starts", values: [id] });
}

/** Makes the parts independent of their tables, as a move to OpenSearch begins. */
export async function detachPartsFromTables(tx: Tx): Promise<void> {
  await tx.query({ text: `update consumer.short_part set is_dropped = ${IS_DROPPED}` });
}

/** Undoes {@link detachPartsFromTables}. */
export async function attachPartsToTables(tx: Tx): Promise<void> {
  await tx.query({ text: "update consumer.short_part set is_dropped = null" });
}

const DROP_UNMOVED = `
with forgotten as (delete from consumer.short_part where is_dropped is null and removed_before is null)
update consumer.short_part set is_dropped = true, ends = least(ends, expired_before)
where is_dropped is null and removed_before is not null`;

/**
 * In OpenSearch's store, drops the parts that still depend on a table, such as after a move by Weir 0.14. Their events are in
 * the long indices. Only the record of their removals stays.
 */
export async function dropUnmovedParts(db: Database): Promise<void> {
  await db.pool.query(DROP_UNMOVED);
}

/** Returns the end of the latest time that has expired from the parts that start before a time, or -Infinity. */
export async function readExpiredBefore(db: Pick<Tx, "query">, time: number): Promise<number> {
  const { rows } = await db.query<{ time: number | null }>({
    text: `select ${millisSql("max(expired_before)")} as time from consumer.short_part where starts < $1`,
    values: [new Date(time)],
  });
  return rows[0]!.time ?? -Infinity;
}

const RECORD = `
update consumer.short_part set expired_before = greatest(expired_before, $2::timestamptz),
  removed_before = greatest(removed_before, case when $3::text[] is null or cardinality($3::text[]) > 0 then $2::timestamptz end),
  last_removed = greatest(last_removed, $4::timestamptz),
  removed_types = case when removed_types is not null and $3::text[] is not null then (
    select case when count(distinct type) <= ${MAX_REMOVED_TYPES} then coalesce(array_agg(distinct type), '{}') end
    from unnest(removed_types || $3::text[]) as type
  ) end
where id = $1`;

/** The events that one transaction removes from a part. */
export interface RemovedEvents {
  /** It may stop at one more than {@link MAX_REMOVED_TYPES}. Null if there are events of unknown types. */
  readonly types: readonly string[] | null;
  /** The latest of their times. */
  readonly last: Date | null;
}

/** Records that some of a part's time has expired, up to `before`. Call it in the transaction that removes the events. */
export async function recordShortExpiry(
  tx: Tx,
  partId: number,
  before: number,
  { types, last }: RemovedEvents = { types: [], last: null },
): Promise<void> {
  await tx.query({ text: RECORD, values: [partId, new Date(before), types, last] });
}

// A worker of Weir 0.14 moves removed_before without last_removed, which is then not in the last removed day.
const TAKE_BACK = `
with corrected as (
  select id, removed, greatest(removed, case when starts < $1 then $1::timestamptz end) as expired
  from consumer.short_part, lateral (
    select case when removed_before > $1 and last_removed >= removed_before - interval '24 hours'
      then date_trunc('milliseconds', last_removed) + interval '1 millisecond' else removed_before end as removed
  ) as exact
  where expired_before > $1 for update of short_part
), forgotten as (
  delete from consumer.short_part where ${IS_DROPPED} and id in (select id from corrected where removed is null) returning id
)
update consumer.short_part
set removed_before = removed, expired_before = expired, ends = case when ${IS_DROPPED} then least(ends, expired) else ends end
from corrected
where short_part.id = corrected.id and expired is distinct from expired_before and corrected.id not in (select id from forgotten)`;

/**
 * Corrects the parts that say that time after `now` has expired, as they do after a clock was ahead. They go on recording every
 * removal. A dropped part then ends with its expired time, so that a new part can take the rest.
 */
export async function takeBackShortExpiry(db: Database, now: number): Promise<void> {
  await db.pool.query({ name: "short-parts.take-back", text: TAKE_BACK, values: [new Date(now)] });
}
