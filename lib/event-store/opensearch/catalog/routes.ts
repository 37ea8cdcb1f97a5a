import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { type DayRange } from "./indices.ts";

// What decides where the events of a source and a day go. See short/routing.ts. Days are counted from 1970.

/** A day's row lists this many sources. After that, it stands for all. */
export const MAX_SOURCES = 100;
/** Storing can wait for a change of the routes, so PostgreSQL ends one that is idle, or waits for a lock, for this long. */
const MAX_WAIT_MS = 5_000;

/** The events of one source on one day. They all have the same index. */
export interface SourceDay {
  readonly source: string;
  readonly day: number;
}

/** A row of consumer.short_part, with every day that it touches. */
export interface Part extends DayRange {
  readonly id: number;
  readonly pattern: string;
  /** Whether its events go to short indices. */
  readonly isLive: boolean;
  /** The first day that has not begun to expire, if any has. */
  readonly unexpiredDay: number | null;
}

const dayAt = (time: string, round: "floor" | "ceil"): string =>
  `${round}(extract(epoch from ${time}) / 86400)::int`;

const PARTS = `
select id, pattern, is_dropped is false as "isLive", ${dayAt("starts", "floor")} as "firstDay", ${dayAt("ends", "ceil")} as "endDay",
  ${dayAt("expired_before", "ceil")} as "unexpiredDay"
from consumer.short_part`;

/** Lists the parts, oldest first. */
export async function listParts(db: Pick<Tx, "query">): Promise<readonly Part[]> {
  return (await db.query<Part>({ text: `${PARTS} order by starts, id` })).rows;
}

// One statement, because a day that stands for all sources is reserved only for those that had no part by then.
const READ_ROUTES = `
select array(select to_json(part) from (${PARTS} where is_dropped is false) as part) as parts, array(
  select nth::int - 1 from unnest($1::text[], $2::int4[]) with ordinality as wanted (source, day, nth)
  join events.opensearch_day using (day) where sources is null or source = any(sources)
) as reserved`;

/** Returns the live parts, and those of some sources and days for which the long index is reserved. */
export async function readRoutes(
  db: Pick<Tx, "query">,
  wanted: readonly SourceDay[],
): Promise<{ readonly parts: readonly Part[]; readonly reserved: ReadonlySet<SourceDay> }> {
  const { rows } = await db.query<{ parts: readonly Part[]; reserved: readonly number[] }>({
    name: "opensearch.routes",
    text: READ_ROUTES,
    values: valuesOf(wanted),
  });
  const { parts, reserved } = rows[0]!;
  return { parts, reserved: new Set(reserved.map((position) => wanted[position]!)) };
}

const limited = (sources: string): string =>
  `select case when count(distinct source) <= ${MAX_SOURCES} then array_agg(distinct source) end from unnest(${sources}) as source`;

// A fixed order prevents deadlocks between workers.
const RESERVE = `
insert into events.opensearch_day as known (day, sources)
select day, (${limited("offered")})
from (select day, array_agg(source) as offered from unnest($1::text[], $2::int4[]) as wanted (source, day) group by day) as days
order by day
on conflict (day) do update
set sources = case when known.sources is not null and excluded.sources is not null then (${limited("known.sources || excluded.sources")}) end`;

/** Reserves the long index, so that no part begins for these sources and days. A pattern can stand for a source that it matches. */
export async function reserveLong(db: Pick<Tx, "query">, wanted: readonly SourceDay[]): Promise<void> {
  if (wanted.length > 0) await db.query({ text: RESERVE, values: valuesOf(wanted) });
}

function valuesOf(wanted: readonly SourceDay[]): unknown[] {
  return [wanted.map(({ source }) => source), wanted.map(({ day }) => day)];
}

/** Maps each day of a range that has reservations to their sources, or to null for all sources. */
export async function listReservations(
  db: Pick<Tx, "query">,
  { firstDay, endDay }: DayRange,
): Promise<ReadonlyMap<number, readonly string[] | null>> {
  const { rows } = await db.query<{ day: number; sources: readonly string[] | null }>({
    text: "select day, sources from events.opensearch_day where day >= $1 and day < $2",
    values: [firstDay, endDay],
  });
  return new Map(rows.map(({ day, sources }) => [day, sources]));
}

/** Deletes the reservations of some days. Call it in the transaction that removes their long indices. */
export async function forgetReservations(tx: Tx, { firstDay, endDay }: DayRange): Promise<void> {
  await tx.query({
    text: "delete from events.opensearch_day where day >= $1 and day < $2",
    values: [firstDay, endDay],
  });
}

/** Runs a transaction that changes parts or lists short indices. It excludes all others, and new reservations. */
export function changeRoutes<T>(db: Database, change: (tx: Tx) => Promise<T>): Promise<T> {
  const work = async (tx: Tx): Promise<T> => {
    await tx.query({
      text: `set local idle_in_transaction_session_timeout = ${MAX_WAIT_MS};
        lock table events.opensearch_day in share row exclusive mode`,
    });
    return change(tx);
  };
  return transaction(db, work, { lockTimeoutMs: MAX_WAIT_MS });
}

const midnightOf = (day: string): string => `to_timestamp(${day} * 86400::int8)`;

/** Records a live part. */
export async function insertPart(tx: Tx, pattern: string, { firstDay, endDay }: DayRange): Promise<void> {
  await tx.query({
    text: `insert into consumer.short_part (pattern, starts, ends, is_dropped) values ($1, ${midnightOf("$2")}, ${midnightOf("$3")}, false)`,
    values: [pattern, firstDay, endDay],
  });
}

/** Makes a part take no more events. It must have no index. */
export async function dropPart(tx: Tx, id: number): Promise<void> {
  await tx.query({
    text: "update consumer.short_part set is_dropped = true, expired_before = ends where id = $1",
    values: [id],
  });
}

// The earlier half keeps the id, and with it the log floor, so it stays even without any time if it records a removal.
const SPLIT = `
insert into consumer.short_part (pattern, starts, ends, is_dropped, expired_before, removed_before, last_removed, removed_types)
select pattern, next, ends, is_dropped, case when expired_before > next then expired_before end,
  case when removed_before > next then removed_before end, last_removed, removed_types
from consumer.short_part, ${midnightOf("($2::int4 + 1)")} as next where id = $1 and ends > next`;

/** Takes a day out of a part, which can leave two. The part must have no index for that day. */
export async function takeDayFrom(tx: Tx, id: number, day: number): Promise<void> {
  await tx.query({ text: SPLIT, values: [id, day] });
  await tx.query({
    text: `update consumer.short_part set ends = ${midnightOf("$2")} where id = $1`,
    values: [id, day],
  });
  await tx.query({
    text: "delete from consumer.short_part where id = $1 and ends <= starts and removed_before is null",
    values: [id],
  });
}
