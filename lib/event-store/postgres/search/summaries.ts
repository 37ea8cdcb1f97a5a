import { type Histogram, MAX_BUCKETS, type SearchQuery } from "#core/store/search.ts";
import { INTERVALS, toHistogram } from "#core/store/summaries.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { compileCount } from "./count.ts";
import { SEVERITY_RANGE } from "../event-row.ts";
import { histogramFromRollups, type HistogramRow } from "../rollups/histogram.ts";
import { rollupFilterIfFaster } from "../rollups/matches.ts";
import { HistogramSummary } from "./row-groups/summaries/histogram.ts";
import { areGroupsFaster, countInGroups, summarizeGroups } from "./row-groups/summaries/summarize.ts";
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
  const query = { filter, now, limit };
  if (rollupFilterIfFaster(query, statistics) === undefined && areGroupsFaster(query, statistics)) {
    const counted = await countInGroups(db, query, signal);
    if (counted !== undefined) return counted;
  }
  const parameters = createParameters();
  const count = compileCount(query, statistics, parameters);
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
  const fromRollups = await histogramFromRollups(db, request, scale, signal);
  if (fromRollups !== undefined) return histogramOfRows(fromRollups);
  if (areGroupsFaster(request, await storeStatistics(db))) {
    const summary = new HistogramSummary();
    if (await summarizeGroups(db, request, summary, signal)) return summary.toHistogram();
  }
  return histogramOfRows(await countByInterval(db, request, signal));
}

function histogramOfRows(rows: readonly HistogramRow[]): Histogram | undefined {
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
