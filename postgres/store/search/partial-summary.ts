import { timeBounds, type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Covered, type EventOrder, type SearchQuery } from "#core/store/search.ts";

import { type Database } from "../../db/pool.ts";
import { type Budget, cursorAt, findSliceEnd, tryWithin, WHOLE_QUERY_SHARE } from "./slices.ts";

/** The range of factors by which an attempt may cover more events than the one before. */
const MIN_GROWTH = 1.5;
const MAX_GROWTH = 4;
/** An attempt is sized to take this share of the remaining time. */
const REMAINING_SHARE = 0.75;

/**
 * Computes a summary of all matches, or else of as many as the budget allows, from the start of the order up to some
 * time. Facets cannot be merged, so it summarizes ever longer ranges and returns the last one that finished.
 *
 * @throws QueryTimeoutError if even the first range, which includes every event at its last time, is too slow.
 */
export async function summarizeWithin<T>(
  db: Database,
  { filter, now, order }: SearchQuery & { readonly order: EventOrder },
  budget: Budget,
  summarize: (query: SearchQuery, signal: AbortSignal | undefined) => Promise<T>,
  signal?: AbortSignal,
): Promise<Covered<T>> {
  const deadline = performance.now() + budget.ms;
  const whole = await tryWithin(budget.ms * WHOLE_QUERY_SHARE, signal, async (limited) => ({
    value: await summarize({ filter, now }, limited),
    bounds: undefined,
  }));
  if (whole !== undefined) return whole;
  // The planner rounds the filter's bounds to milliseconds, which could include a whole slice of events outside them.
  const start = filter && timeBounds(filter, now)[order === "time" ? "from" : "before"];
  const after = start === undefined ? undefined : cursorAt(start);
  const summarizeFirst = async (rows: number, limited?: AbortSignal): Promise<Covered<T>> => {
    const end = await findSliceEnd(db, { filter, now, order, after }, rows, budget, limited);
    const bounds = end && (order === "time" ? { before: end.occurredAt + 1n } : { from: end.occurredAt });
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
  const bound: Filter = {
    kind: "compare",
    field: { kind: "time", name: "time" },
    op: from === undefined ? "<" : ">=",
    value: { kind: "time", micros: from ?? before! },
  };
  if (filter === undefined) return bound;
  return { kind: "and", of: [...(filter.kind === "and" ? filter.of : [filter]), bound] };
}
