import { type Histogram, MAX_BUCKETS, type SearchQuery } from "#core/store/search.ts";
import { intervalFor, INTERVALS, toHistogram } from "#core/store/summaries.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { compileCount } from "./count.ts";
import { SEVERITY_RANGE } from "../event-row.ts";
import { histogramFromRollups, type HistogramRow } from "../rollups/histogram.ts";
import { rollupFilterIfFaster } from "../rollups/matches.ts";
import { findInGroupsIfFaster, type GroupMatches, isWorthLoading } from "./row-groups/search.ts";
import { countMatches } from "./row-groups/tally.ts";
import { selectAll } from "./sql.ts";
import { storeStatistics } from "./planner/statistics.ts";

/**
 * Counts the matches up to `limit`, using rollups or row groups if possible.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded, like every function in this file.
 */
export async function countEvents(
  db: Database,
  { filter, now, limit }: SearchQuery & { readonly limit: number },
  signal?: AbortSignal,
): Promise<number> {
  const statistics = await storeStatistics(db);
  if (
    rollupFilterIfFaster({ filter, now }, statistics) === undefined &&
    isWorthLoading({ filter, now }, statistics)
  ) {
    const [found] = (await findInGroupsIfFaster(db, { sets: [{ filter, fields: [] }], now }, signal)) ?? [];
    if (found !== undefined) return Math.min(countMatches(found), limit);
  }
  const parameters = createParameters();
  const count = compileCount({ filter, now, limit }, statistics, parameters);
  const [row] = await read<{ count: number }>(
    db,
    parameters.statement(`select (${count})::int as count`),
    signal,
  );
  return row!.count;
}

const HISTOGRAM = `
span as (select floor(extract(epoch from min(occurred_at))) as first, floor(extract(epoch from max(occurred_at))) as last from found),
width as (
  select interval from span, unnest($1::int8[]) as interval
  where floor(last / interval) - floor(first / interval) < $2::int8 order by interval limit 1
)
select interval, (extract(epoch from start) / interval)::int8 as bucket, severity, count
from width, lateral (
  select date_bin(interval * interval '1 second', occurred_at, '1970-01-01Z') as start, ${SEVERITY_RANGE} as severity, count(*) as count
  from found group by 1, 2
) as line order by start`;

/**
 * Counts all matches by the shortest interval that needs at most {@link MAX_BUCKETS} buckets; undefined if nothing
 * matches. Tries rollups first, then row groups, then the events themselves.
 */
export async function histogramEvents(
  db: Database,
  request: SearchQuery,
  signal?: AbortSignal,
): Promise<Histogram | undefined> {
  const scale = { intervals: INTERVALS, maxBuckets: MAX_BUCKETS };
  const rows =
    (await histogramFromRollups(db, request, scale, signal)) ??
    (await countInGroups(db, request, signal)) ??
    (await countByInterval(db, request, signal));
  const [first, last] = [rows[0], rows.at(-1)];
  if (first === undefined || last === undefined) return undefined;
  return toHistogram(
    { interval: Number(first.interval), first: Number(first.bucket), last: Number(last.bucket) },
    rows.map(({ bucket, severity, count }) => ({
      bucket: Number(bucket),
      severity: severity ?? undefined,
      count: Number(count),
    })),
  );
}

/** Returns undefined if the row groups cannot serve the query. */
async function countInGroups(
  db: Database,
  { filter, now }: SearchQuery,
  signal: AbortSignal | undefined,
): Promise<readonly HistogramRow[] | undefined> {
  const query = { sets: [{ filter, fields: ["severity"] }], now } as const;
  const [found] = (await findInGroupsIfFaster(db, query, signal)) ?? [];
  if (found === undefined) return undefined;
  let [first, last] = [Infinity, -Infinity];
  await forEachInTurns(found, signal, (matches) => {
    const [min, max] = secondsOf(matches);
    [first, last] = [Math.min(first, min), Math.max(last, max)];
  });
  if (first > last) return [];
  const interval = intervalFor(first, last);
  const start = Math.floor(first / interval);
  const counts = new Int32Array(MAX_BUCKETS * 7);
  await forEachInTurns(found, signal, (matches) => addToBuckets(counts, matches, interval, start));
  return [...counts.entries()]
    .filter(([, count]) => count > 0)
    .map(([index, count]) => ({
      interval: String(interval),
      bucket: String(start + Math.floor(index / 7)),
      severity: index % 7 === 0 ? null : (index % 7) * 4 - 3,
      count: String(count),
    }));
}

/** The first and last second of a group's matches. This and the next use plain loops, because they visit every match. */
function secondsOf({ group: { day, times }, rows }: GroupMatches): readonly [number, number] {
  const { length } = rows;
  let min = Infinity;
  let max = -Infinity;
  for (let at = 0; at < length; at += 1) {
    const time = times[rows[at]!]!;
    if (time < min) min = time;
    if (time > max) max = time;
  }
  const midnight = Number(day / 1_000_000n);
  return [midnight + Math.floor(min / 1e6), midnight + Math.floor(max / 1e6)];
}

/** @param counts Seven counters for each bucket from `start`: no severity, and the six severity ranges. */
function addToBuckets(
  counts: Int32Array,
  { group, rows }: GroupMatches,
  interval: number,
  start: number,
): void {
  const { times } = group;
  const { codes } = group.columns.get("severity")!;
  const { length } = rows;
  // An interval divides a day or is a whole number of days, so the day and the time of day can be rounded separately.
  const midnight = Math.floor(Number(group.day / 1_000_000n) / interval) - start;
  const micros = interval * 1e6;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    counts[((midnight + Math.floor(times[row]! / micros)) | 0) * 7 + ((codes[row]! + 3) >> 2)]! += 1;
  }
}

async function countByInterval(
  db: Database,
  request: SearchQuery,
  signal: AbortSignal | undefined,
): Promise<readonly HistogramRow[]> {
  const parameters = createParameters();
  parameters.bind(INTERVALS, "int8[]");
  parameters.bind(MAX_BUCKETS, "int8");
  const found = selectAll("occurred_at, severity", request, await storeStatistics(db), parameters);
  const text = `with found as materialized (${found}), ${HISTOGRAM}`;
  return read<HistogramRow>(db, parameters.statement(text), signal);
}
