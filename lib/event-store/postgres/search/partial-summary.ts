import { timeBounds } from "#core/filter/time-bounds.ts";
import { type Covered, type EventOrder, type SearchQuery } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Budget, summarizeWithin } from "#runtime/budget.ts";

import { cursorAt, findSliceEnd } from "./slices.ts";

/** {@link summarizeWithin}, with ranges that end where slices do. */
export function summarizeSlices<T>(
  db: Database,
  { filter, now, order }: SearchQuery & { readonly order: EventOrder },
  budget: Budget,
  summarize: (query: SearchQuery, signal: AbortSignal | undefined) => Promise<T>,
  signal?: AbortSignal,
): Promise<Covered<T>> {
  // The planner rounds the filter's bounds to milliseconds, which could include a whole slice of events outside them.
  const start = filter && timeBounds(filter, now)[order === "time" ? "from" : "before"];
  const query = { filter, now, order, after: start === undefined ? undefined : cursorAt(start) };
  const timeOfNth = async (n: number, limited: AbortSignal | undefined) =>
    (await findSliceEnd(db, query, n, budget, limited))?.occurredAt;
  return summarizeWithin(query, budget, timeOfNth, summarize, signal);
}
