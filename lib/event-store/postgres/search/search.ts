import { type EventSummary, type StoredEvent } from "#core/event.ts";
import { type Continuation, cursorOf, cutAt, EXPORT_BATCH, type Page } from "#core/store/search.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Budget } from "#runtime/budget.ts";

import {
  EVENT_COLUMNS,
  type EventRow,
  SUMMARY_COLUMNS,
  type SummaryRow,
  toStoredEvent,
  toSummary,
} from "../event-row.ts";
import { type PageQuery, planSearch } from "./planner/plan.ts";
import { narrowBySubjectIfFaster } from "./row-groups/subjects.ts";
import { readSlices, type SlicedQuery, type Slice, type SliceResult } from "./slices.ts";
import { orderBy, selectEvents, selectStatement } from "./sql.ts";
import { storeStatistics } from "./planner/statistics.ts";

/**
 * The `settings` to pass to `createDatabase` for searching. Weir's planner chooses the scans, and these make PostgreSQL
 * follow: use indexes and their order, plan each statement once, use no JIT or parallel workers, and keep a facet's
 * rows in memory. After a short wait for a locked table, `read` checks whether the query can run without it.
 */
export const SEARCH_SETTINGS: Readonly<Record<string, string>> = {
  enable_seqscan: "off",
  enable_sort: "off",
  plan_cache_mode: "force_generic_plan",
  jit: "off",
  max_parallel_workers_per_gather: "0",
  work_mem: "16MB",
  lock_timeout: "250ms",
};

/**
 * Returns one page of matching events without payloads. Reading starts at the cursor, so later pages
 * cost no more than the first.
 *
 * @param signal Cancels the statement in PostgreSQL when aborted.
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function searchEvents(
  db: Database,
  request: PageQuery,
  signal?: AbortSignal,
): Promise<readonly EventSummary[]> {
  const query = { ...request, filter: await narrowBySubjectIfFaster(db, request, signal) };
  const plan = planSearch(query, await storeStatistics(db));
  const rows = await read<SummaryRow>(db, selectStatement(SUMMARY_COLUMNS, query, plan), signal);
  return rows.map(toSummary);
}

/**
 * Returns up to `size` matches and where to continue. If the budget runs out, the page has fewer events, perhaps none,
 * but always continues past the query's cursor.
 *
 * @throws QueryTimeoutError as {@link searchEvents} does without a budget, or as {@link readSlices} does with one.
 */
export async function searchPage(
  db: Database,
  query: SlicedQuery & { readonly size: number },
  budget: Budget | undefined,
  signal?: AbortSignal,
): Promise<Page<EventSummary>> {
  const events: EventSummary[] = [];
  const readSlice = async (slice: Slice, limited: AbortSignal | undefined) => {
    // The extra row shows whether there is a next page.
    const limit = query.size - events.length + 1;
    const matches = await searchEvents(db, { ...slice, limit }, limited);
    return { matches, isFull: matches.length === limit };
  };
  let next: Continuation | undefined;
  for await (const result of readSlices(db, query, budget, readSlice, signal)) {
    events.push(...result.found.matches);
    const size = cutAt(events, query.size);
    // Even the extra row has the first one's cursor, so more may have it.
    if (size > query.size) return searchPage(db, { ...query, size }, budget, signal);
    events.length = size;
    next = continuationOf(result, events);
  }
  return { events, next };
}

function continuationOf(
  { found, through, sliceRows }: SliceResult<{ readonly isFull: boolean }>,
  events: readonly (EventSummary | StoredEvent)[],
): Continuation | undefined {
  const after = found.isFull ? cursorOf(events.at(-1)!) : through;
  return after && { after, hint: sliceRows, isPartial: !found.isFull };
}

/**
 * Yields all matching events in order, with payloads, in batches of limited size, which may be empty. Each batch is
 * read after the previous one has been consumed. With a budget, a slow scan yields a batch for every slice.
 *
 * @param signal Ends the export by throwing the abort reason.
 * @throws QueryTimeoutError as {@link searchPage} does.
 */
export async function* exportEvents(
  db: Database,
  query: SlicedQuery,
  budget?: Budget,
  signal?: AbortSignal,
): AsyncGenerator<Page<StoredEvent>, void, undefined> {
  const readSlice = (slice: Slice, limited: AbortSignal | undefined) => readBatch(db, slice, limited);
  let next: Continuation | undefined;
  do {
    const rest = next ? { ...query, after: next.after, hint: next.hint } : query;
    for await (const result of readSlices(db, rest, budget, readSlice, signal)) {
      const { events } = result.found;
      next = continuationOf(result, events);
      yield { events, next };
    }
  } while (next !== undefined);
}

async function readBatch(db: Database, slice: Slice, signal: AbortSignal | undefined) {
  const request = { ...slice, limit: EXPORT_BATCH.events + 1 };
  const query = { ...request, filter: await narrowBySubjectIfFaster(db, request, signal) };
  const parameters = createParameters();
  const plan = planSearch(query, await storeStatistics(db));
  const selected = selectEvents("*", query, plan, parameters);
  const order = orderBy(query.order);
  // Events at one cursor have the same sums, so the limit on bytes keeps them together.
  const earlier = `sum(data_size::int8) over (order by ${order} groups between unbounded preceding and 1 preceding)`;
  const withTotals = `select *, sum(data_size::int8) over (order by ${order}) as total, ${earlier} as earlier from (${selected}) as selected`;
  const text = `select ${EVENT_COLUMNS}, total from (${withTotals}) as running where coalesce(earlier, 0) < ${parameters.bind(EXPORT_BATCH.bytes, "int8")} order by ${order}`;
  const rows = await read<EventRow & { readonly total: string }>(db, parameters.statement(text), signal);
  const isFull = rows.length === query.limit || Number(rows.at(-1)?.total ?? 0) >= EXPORT_BATCH.bytes;
  const events = rows.map(toStoredEvent);
  return { events: events.slice(0, cutAt(events, EXPORT_BATCH.events)), isFull };
}
