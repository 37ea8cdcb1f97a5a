import { matchesSource } from "#core/retention/sources.ts";
import { type TimeSpan } from "#core/store/periods.ts";

import { millisSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";

// Times are in milliseconds since 1970.

/**
 * The events of some sources in one period of the store, which the short retention removes day by day. An event that is
 * in no short part has the long retention, whatever its source.
 */
export interface ShortPart extends TimeSpan {
  /** Its sources, as in `#core/retention/sources.ts`. */
  readonly pattern: string;
  /** The end of the latest time that has expired, whether or not it had events. Undefined if none has. */
  readonly expiredBefore: number | undefined;
  /** The end of the latest expired time that had events. Undefined if no event was removed. */
  readonly removedBefore: number | undefined;
  /** The types of the removed events, or "any" if they are too many to list. */
  readonly removedTypes: readonly string[] | "any";
}

/** A part lists this many types of removed events. */
export const MAX_REMOVED_TYPES = 200;

interface Row extends TimeSpan {
  readonly pattern: string;
  readonly expired: number | null;
  readonly removed: number | null;
  readonly types: readonly string[] | null;
}

const LIST = `
select pattern, ${millisSql("starts")} as from, ${millisSql("ends")} as before,
  ${millisSql("expired_before")} as expired, ${millisSql("removed_before")} as removed, removed_types as types
from consumer.short_part order by starts, id`;

/** Lists the short parts, oldest first, including those that have expired whole. Empty if the setting was never used. */
export async function listShortParts(db: Database, signal?: AbortSignal): Promise<readonly ShortPart[]> {
  const rows = await read<Row>(db, { name: "short-parts.list", text: LIST }, signal);
  return rows.map(({ expired, removed, types, ...part }) => ({
    ...part,
    expiredBefore: expired ?? undefined,
    removedBefore: removed ?? undefined,
    removedTypes: types ?? "any",
  }));
}

/** The short part that has or had the events with a source and time. Undefined if they have the long retention. */
export function findShortPart(
  parts: readonly ShortPart[],
  source: string,
  time: number,
): ShortPart | undefined {
  return parts.find(
    ({ pattern, from, before }) => from <= time && time < before && matchesSource(pattern, source),
  );
}

/** Whether all of a part's time has expired. An event that arrives after that is stored outside the part. */
export function hasExpiredWhole({ expiredBefore, before }: ShortPart): boolean {
  return expiredBefore !== undefined && expiredBefore >= before;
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

const RECORD = `
update consumer.short_part set expired_before = greatest(expired_before, $2::timestamptz),
  removed_before = greatest(removed_before, case when cardinality($3::text[]) > 0 then $2::timestamptz end),
  removed_types = case when removed_types is not null then (
    select case when count(distinct type) <= ${MAX_REMOVED_TYPES} then coalesce(array_agg(distinct type), '{}') end
    from unnest(removed_types || $3::text[]) as type
  ) end
where id = $1`;

/**
 * Records that some of a part's time has expired, up to `before`. Call it in the transaction that removes the events.
 *
 * @param types The types of those events. It may stop at one more than {@link MAX_REMOVED_TYPES}.
 */
export async function recordShortExpiry(
  tx: Tx,
  partId: number,
  before: number,
  types: readonly string[],
): Promise<void> {
  await tx.query({ text: RECORD, values: [partId, new Date(before), types] });
}
