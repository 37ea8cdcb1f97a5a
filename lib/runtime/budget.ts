import { type TimeBounds, timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Covered, type EventOrder, type SearchQuery } from "#core/store/search.ts";
import { StoreTimeoutError } from "#core/store/store.ts";

// How every event store spends the time budget of a read.

/** How long one call may search before it returns a partial result. */
export interface Budget {
  /** With 0, a call reads only one slice of `minRows` events. */
  readonly ms: number;
  /** The size of the first slice. A slice this small is never cancelled, which guarantees progress. */
  readonly minRows: number;
}

/** The share of the budget for trying a query as one statement. */
export const WHOLE_QUERY_SHARE: number = 1 / 2;

/**
 * Runs `work` and cancels it after `ms`. Returns undefined if it was cancelled or, for a finite `ms`, if the store's
 * timeout came first.
 */
export async function tryWithin<T>(
  ms: number,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T | undefined> {
  if (ms === Infinity) return work(signal);
  if (ms <= 0) return undefined;
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), ms);
  try {
    return await work(signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal);
  } catch (error) {
    if (error === timeout.signal.reason || error instanceof StoreTimeoutError) return undefined;
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

/** The range of factors by which an attempt may cover more events than the one before. */
const MIN_GROWTH = 1.5;
const MAX_GROWTH = 4;
/** An attempt is sized to take this share of the remaining time. */
const REMAINING_SHARE = 0.75;

/**
 * Computes a summary of all matches, or else of as many as the budget allows, from the start of the order up to some
 * time. Facets cannot be merged, so it summarizes ever longer ranges and returns the last one that finished.
 *
 * @param timeOfNth the time of about the n-th visible event in the filter's time range, whether it matches or not.
 *   Undefined if there are fewer.
 * @throws StoreTimeoutError if even the first range, which includes every event at its last time, is too slow.
 */
export async function summarizeWithin<T>(
  { filter, now, order }: SearchQuery & { readonly order: EventOrder },
  budget: Budget,
  timeOfNth: (n: number, signal: AbortSignal | undefined) => Promise<bigint | undefined>,
  summarize: (query: SearchQuery, signal: AbortSignal | undefined) => Promise<T>,
  signal?: AbortSignal,
): Promise<Covered<T>> {
  const deadline = performance.now() + budget.ms;
  const whole = await tryWithin(budget.ms * WHOLE_QUERY_SHARE, signal, async (limited) => ({
    value: await summarize({ filter, now }, limited),
    bounds: undefined,
  }));
  if (whole !== undefined) return whole;
  const summarizeFirst = async (rows: number, limited?: AbortSignal): Promise<Covered<T>> => {
    const end = await timeOfNth(rows, limited);
    const bounds = end === undefined ? undefined : order === "time" ? { before: end + 1n } : { from: end };
    return {
      value: await summarize({ filter: bounds ? restrict(filter, bounds) : filter, now }, limited),
      bounds,
    };
  };
  let [rows, startedAt] = [budget.minRows, performance.now()];
  let best = await summarizeFirst(rows, signal);
  while (best.bounds !== undefined) {
    const [took, left] = [performance.now() - startedAt, deadline - performance.now()];
    const growth = Math.min(MAX_GROWTH, (left * REMAINING_SHARE) / took);
    if (growth < MIN_GROWTH) break;
    [rows, startedAt] = [Math.ceil(rows * growth), performance.now()];
    const longer = await tryWithin(left, signal, (limited) => summarizeFirst(rows, limited));
    if (longer === undefined) break;
    best = longer;
  }
  return best;
}

/** Adds one time bound. The filter's top-level conditions stay at the top level, where facets look for them. */
function restrict(filter: Filter | undefined, { from, before }: TimeBounds): Filter {
  const bound = from === undefined ? timeIs("<", before!) : timeIs(">=", from);
  if (filter === undefined) return bound;
  return { kind: "and", of: [...(filter.kind === "and" ? filter.of : [filter]), bound] };
}
