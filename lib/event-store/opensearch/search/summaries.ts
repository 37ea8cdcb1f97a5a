import { floorMicros } from "#core/encoding/timestamp.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type Covered, type Histogram, type OrderedQuery, type SearchQuery } from "#core/store/search.ts";
import { type BucketRange, intervalFor, toHistogram } from "#core/store/summaries.ts";
import { summarizeWithin } from "#runtime/budget.ts";

import { visibleTo } from "../filter/compile.ts";
import { and, between, type Query } from "../filter/query.ts";
import { aggregate } from "./cacheable.ts";
import { listHits, MAX_HITS, ORDERS } from "./hits.ts";
import { boundsOf } from "./pages.ts";
import { exactQuery } from "./scan.ts";
import { narrow, openView, type Reader, type View } from "./view.ts";

/**
 * Summarizes the visible matches, or as many of them as the query's budget allows.
 *
 * @param minEvents a partial summary covers at least this many events, whether they match or not.
 */
export async function summarize<Request extends OrderedQuery, T>(
  reader: Reader,
  request: Request,
  minEvents: number,
  summary: (view: View, query: NoInfer<Request>) => Promise<T>,
  signal?: AbortSignal,
): Promise<Covered<T>> {
  const query = { ...request, filter: restrictFilter(request.filter, request.visibility) };
  const view = await openView(reader, boundsOf(query), signal);
  if (query.budgetMs === undefined) return { value: await summary(view, query), bounds: undefined };
  return summarizeWithin(
    query,
    { ms: query.budgetMs, minRows: minEvents },
    (n, limited) => timeOfNth({ ...view, signal: limited }, query, n),
    (part, limited) => summary(narrow({ ...view, signal: limited }, boundsOf(part)), { ...query, ...part }),
    signal,
  );
}

/** Beyond {@link MAX_HITS}, this assumes that events go on at the same rate. The result is still an event's time. */
async function timeOfNth(view: View, query: OrderedQuery, n: number): Promise<bigint | undefined> {
  const order = ORDERS[query.order];
  const all = { query: and(visibleTo(query.visibility), between("time", boundsOf(query))), order, size: 1 };
  if (n <= MAX_HITS) return (await listHits(view, [{ ...all, from: n - 1 }]))[0]?.occurredAt;
  const half = MAX_HITS / 2;
  const [middle, end] = await listHits(
    view,
    [half, MAX_HITS].map((nth) => ({ ...all, from: nth - 1 })),
  );
  if (middle === undefined || end === undefined) return undefined;
  const more = ((end.occurredAt - middle.occurredAt) * BigInt(n - MAX_HITS)) / BigInt(half);
  const after = { ...end, occurredAt: end.occurredAt + more };
  return (await listHits(view, [{ ...all, after }]))[0]?.occurredAt;
}

/** Counts the matches, up to `limit`. */
export async function countMatches(
  view: View,
  query: SearchQuery & { readonly limit: number },
): Promise<number> {
  const { hits } = await aggregate(view, await exactQuery(view, query), { track_total_hits: query.limit });
  return Math.min(hits?.total?.value ?? 0, query.limit);
}

/** Counts the matches by time and severity; undefined if there are none. */
export async function histogramOfMatches(view: View, request: SearchQuery): Promise<Histogram | undefined> {
  const query = await exactQuery(view, request);
  const ends = [ORDERS.time, ORDERS["time desc"]].map((order) => ({ query, order, size: 1 }));
  const [oldest, newest = oldest] = await listHits(view, ends);
  if (oldest === undefined || newest === undefined) return undefined;
  const [from, to] = [secondOf(oldest.occurredAt), secondOf(newest.occurredAt)];
  const interval = intervalFor(from, to);
  const range = { interval, first: Math.floor(from / interval), last: Math.floor(to / interval) };
  // Events that were stored in the meantime might not fit.
  const bounds = { from: oldest.occurredAt, before: newest.occurredAt + 1n };
  return countByTime(narrow(view, bounds), and(query, between("time", bounds)), range);
}

const secondOf = (micros: bigint): number => Number(floorMicros(micros, 1_000_000n) / 1_000_000n);

/** The result of a bucket aggregation. */
export interface Buckets<Key, Inside = object> {
  readonly buckets: readonly ({ readonly key: Key; readonly doc_count: number } & Inside)[];
  /** Above 0 if a shard had more values than it reported, so that counts may be too low. */
  readonly doc_count_error_upper_bound?: number;
}

/** Counts what a query selects, which must be within the range, by time and severity. */
export async function countByTime(view: View, query: Query, range: BucketRange): Promise<Histogram> {
  const { interval } = range;
  const times = {
    histogram: { field: "second", interval, min_doc_count: 1 },
    aggs: { severities: { terms: { field: "severity", size: SEVERITIES } } },
  };
  const { aggregations } = await aggregate<{ times: Buckets<number, { severities: Buckets<number> }> }>(
    view,
    query,
    { aggs: { times } },
  );
  const counts = aggregations?.times.buckets.flatMap(({ key, doc_count: all, severities }) => {
    const bucket = key / interval;
    const some = severities.buckets.map((each) => ({ bucket, severity: each.key, count: each.doc_count }));
    const rest = some.reduce((left, { count }) => left - count, all);
    return rest === 0 ? some : [...some, { bucket, severity: undefined, count: rest }];
  });
  return toHistogram(range, counts ?? []);
}

/** The number of OpenTelemetry severity numbers. */
export const SEVERITIES = 24;
