import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { StoreTimeoutError } from "#core/store/store.ts";
import { DAY_MICROS } from "#core/time-units.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type TimeRange } from "../../time-range.ts";
import { type IndexRange, type IndexRow, listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { ClusterUnavailableError, type Failure, toError } from "../errors.ts";
import { between, or, type Query } from "../filter/query.ts";
import { dayOf, hasDay } from "../index-ranges.ts";
import { refreshCommitted } from "../refresh.ts";

/** What reads need. */
export interface Reader {
  readonly cluster: Cluster;
  /** Lists the indices, and tells whether they need a refresh. */
  readonly db: Pick<Tx, "query">;
  /** The limit on each request, and on re-checking events for a read without a budget. */
  readonly timeoutMs: number;
}

/** The indices of one read. Once they are refreshed, it finds every event that was committed when it began. */
export interface View extends Reader {
  /** Oldest first. */
  readonly indices: readonly IndexRow[];
  readonly signal: AbortSignal | undefined;
  /** Leaves out the replicas, because one that has just failed can still answer, without the newest events. */
  readonly onlyPrimaries?: boolean;
}

/** The event times that a read needs: a range, or single times. */
export type Times = TimeBounds | readonly bigint[];

/** The bounds of a range. */
export function toBounds({ from, before }: TimeRange): TimeBounds {
  return {
    ...(Number.isFinite(from) && { from: BigInt(from) * 1_000n }),
    ...(Number.isFinite(before) && { before: BigInt(before) * 1_000n }),
  };
}

/** Selects the events in any of these ranges. */
export function selectTimes(ranges: readonly TimeRange[]): Query {
  return or(...ranges.map((range) => between("time", toBounds(range))));
}

/** Begins a read. */
export async function openView(reader: Reader, times: Times, signal?: AbortSignal): Promise<View> {
  return refreshView(await listView(reader, times, signal));
}

/** Begins a read that may not need all of its indices. It calls {@link refreshView} for those that it searches. */
export async function listView(reader: Reader, times: Times, signal?: AbortSignal): Promise<View> {
  signal?.throwIfAborted();
  return narrow({ ...reader, indices: await listIndices(reader.db), signal }, times);
}

/** Makes every event that is committed to a view's indices searchable. */
export async function refreshView(view: View): Promise<View> {
  const { signal } = view;
  signal?.throwIfAborted();
  // Other reads share the refresh, so it goes on if this one gives up.
  const refreshed = refreshCommitted(view.cluster, view.db, view.indices);
  const { promise: stopped, reject } = Promise.withResolvers<never>();
  const abort = (): void => reject(signal!.reason);
  const timer = setTimeout(
    () => reject(new ClusterUnavailableError("OpenSearch did not refresh its indices in time.")),
    view.timeoutMs,
  );
  signal?.addEventListener("abort", abort);
  try {
    await Promise.race([refreshed, stopped]);
    return view;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  }
}

/** Leaves out the indices that have none of these times. */
export function narrow(view: View, times: Times): View {
  if ("length" in times) {
    const days = [...new Set(times.map(dayOf))];
    return { ...view, indices: view.indices.filter((index) => days.some((day) => hasDay(index, day))) };
  }
  const { from = -Infinity, before = Infinity } = times;
  const overlaps = ({ firstDay, endDay }: IndexRow): boolean =>
    BigInt(firstDay) * DAY_MICROS < before && BigInt(endDay) * DAY_MICROS > from;
  return { ...view, indices: view.indices.filter(overlaps) };
}

/** What a search needs of a view. Its indices need not be listed. */
type Target = Omit<View, "db" | "indices"> &
  Partial<Pick<View, "db">> & { readonly indices: readonly IndexRange[] };

const namesOf = ({ indices }: Target): string[] => indices.map(({ name }) => name);

/** The complete result of a search. Without any index, it has no aggregations. */
export interface Result<Hit, Aggregations> {
  readonly hits?: { readonly total?: { readonly value: number }; readonly hits?: readonly Hit[] };
  readonly aggregations?: Aggregations;
}

interface Outcome {
  readonly status: number;
  readonly error?: Failure;
  readonly timed_out: boolean;
  readonly _shards: { readonly total: number; readonly successful: number };
}

/** OpenSearch gets the time to cancel a slow search itself. The client would take the node for dead, and try the others. */
const GRACE_MS = 2_000;

/**
 * Runs searches with one request. By default they return no hits, and do not count them.
 *
 * @throws StoreUnavailableError unless every shard has responded in full, or StoreTimeoutError.
 */
export async function searchEach<Hit = never, Aggregations = never>(
  view: Target,
  searches: readonly object[],
): Promise<readonly Result<Hit, Aggregations>[]> {
  // To OpenSearch, no index means every index.
  if (view.indices.length === 0 || searches.length === 0) return searches.map(() => ({}));
  // Unlike `_search`, this takes the indices in the body, where there is room for all of them.
  const header = JSON.stringify({
    index: namesOf(view),
    allow_partial_search_results: false,
    ...(view.onlyPrimaries && { preference: "_primary" }),
    cancel_after_time_interval: `${view.timeoutMs}ms`,
  });
  const lines = searches
    .map((body) => `${header}\n${JSON.stringify({ size: 0, track_total_hits: false, ...body })}\n`)
    .join("");
  const { responses } = await view.cluster.request<{
    responses: readonly (Outcome & Result<Hit, Aggregations>)[];
  }>(
    { method: "POST", path: "/_msearch", lines, timeoutMs: view.timeoutMs + GRACE_MS, isSearch: true },
    view.signal,
  );
  for (const { status, error, timed_out: isLate, _shards: shards } of responses) {
    if (error?.root_cause?.some(({ type }) => type === "task_cancelled_exception"))
      throw new StoreTimeoutError("The query exceeded the statement timeout.");
    if (isLate || error?.root_cause?.some(isTimeExceeded))
      throw new StoreTimeoutError("The search exceeded OpenSearch's own timeout.");
    if (error !== undefined) throw toError(status, error);
    // A shard that is missing does not count as failed.
    if (shards.successful < shards.total)
      throw new ClusterUnavailableError("A shard of OpenSearch did not respond.");
  }
  return responses;
}

/** A shard reports `search.default_search_timeout` in one of two forms, depending on where it notices the timeout. */
function isTimeExceeded({ type, reason }: Failure): boolean {
  return type === "time_exceeded_exception" || reason?.includes("Time exceeded") === true;
}

/** Runs one search, like {@link searchEach}. */
export async function search<Hit = never, Aggregations = never>(
  view: Target,
  body: object,
): Promise<Result<Hit, Aggregations>> {
  return (await searchEach<Hit, Aggregations>(view, [body]))[0]!;
}
