import { isRestricted } from "#core/filter/restrict.ts";
import { type Cursor } from "#core/store/search.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Budget, tryWithin, WHOLE_QUERY_SHARE } from "#runtime/budget.ts";

import { between, type TimeRange } from "../../time-range.ts";
import { estimateRows } from "./planner/estimates.ts";
import { type PageQuery, rangeOf } from "./planner/plan.ts";
import { type StoreStatistics, storeStatistics } from "./planner/statistics.ts";
import { advanceBy } from "./planner/timeline.ts";
import { selectNth, selectNthVisible } from "./sql.ts";

// A search with a time budget first runs as one statement, like any other. If that is too slow, it is cancelled, and the
// events are read in slices: consecutive parts of the sort order, each sized by the speed of the one before. A slice
// ends at a cursor rather than a time, so it can end among events that share one time.

/** A query that may continue an earlier scan. */
export interface SlicedQuery extends Omit<PageQuery, "limit" | "through" | "isOrderedScan"> {
  /** The number of events in the next slice. If undefined, the query is first tried as one statement. */
  readonly hint?: number | undefined;
}

/** The query for one slice. */
export type Slice = Omit<PageQuery, "limit">;

/** A slice that has been read. */
export interface SliceResult<T> {
  readonly found: T;
  /** The end of the slice; undefined if it extends to the end of the query. */
  readonly through: Cursor | undefined;
  /** The size of the next slice, if the scan should go on in slices. */
  readonly sliceRows: number | undefined;
}

/** The share of the budget that one slice should take. */
const SLICE_SHARE = 1 / 4;
const MAX_GROWTH = 8;
/** The slice size is the `hint` of a continuation. */
const MAX_SLICE_ROWS = 2 ** 32 - 1;
/** If even a small slice exceeds the statement timeout, as with very large payloads, it is divided by this. */
const TIMEOUT_DIVISOR = 32;
/**
 * The end of a slice of up to this many times `minRows` is found by counting index entries. Larger slices use the
 * statistics, which cost nothing.
 */
const MAX_COUNTED_RATIO = 100;
/** The shortest time block (time-blocks.ts). Other scans would read the whole block, however small the slice. */
const SHORT_RANGE_MS = 30_000;

/**
 * Reads consecutive slices until one is full, the query ends or the budget is spent. Yields at least once. Without a
 * budget, the only slice is the whole query.
 *
 * @param readSlice Must have no side effects, because it may be cancelled and called again with a smaller slice.
 * @throws QueryTimeoutError if a table is locked, or a single event exceeds the statement timeout.
 */
export async function* readSlices<T extends { readonly isFull: boolean }>(
  db: Database,
  query: SlicedQuery,
  budget: Budget | undefined,
  readSlice: (slice: Slice, signal: AbortSignal | undefined) => Promise<T>,
  signal: AbortSignal | undefined,
): AsyncGenerator<SliceResult<T>, void, undefined> {
  const startedAt = performance.now();
  if (budget === undefined || query.hint === undefined) {
    const ms = budget === undefined ? Infinity : budget.ms * WHOLE_QUERY_SHARE;
    const found = await tryWithin(ms, signal, (limited) => readSlice(query, limited));
    if (found !== undefined) yield { found, through: undefined, sliceRows: undefined };
    if (found !== undefined || budget === undefined) return;
  }
  const { ms, minRows } = budget;
  let [after, rows] = [query.after, query.hint ?? minRows];
  // A call ends only after a slice has been read, so that it has a new position and a slice size that works.
  for (;;) {
    const sliceStartedAt = performance.now();
    const isSmall = rows <= minRows;
    const result = await tryWithin(isSmall ? Infinity : ms, signal, async (limited) => {
      const through = await findSliceEnd(db, { ...query, after }, rows, budget, limited);
      const slice = { ...query, after, through };
      const isOrderedScan = (isSmall && !isRestricted(query.filter)) || isShort(rangeOf(slice));
      return { found: await readSlice({ ...slice, isOrderedScan }, limited), through };
    }).catch((error: unknown) => {
      if (!(error instanceof QueryTimeoutError) || error.isLocked || rows === 1) throw error;
    });
    if (result === undefined) {
      rows = isSmall ? Math.ceil(rows / TIMEOUT_DIVISOR) : minRows;
      continue;
    }
    if (result.found.isFull || result.through === undefined) {
      // Once a page fills quickly, the next one needs no slices.
      const wasQuick = performance.now() - startedAt < ms * SLICE_SHARE;
      return yield { ...result, sliceRows: wasQuick ? undefined : rows };
    }
    const growth = Math.min(MAX_GROWTH, (ms * SLICE_SHARE) / (performance.now() - sliceStartedAt));
    rows = Math.min(MAX_SLICE_ROWS, Math.max(Math.min(rows, minRows), Math.floor(rows * growth)));
    after = result.through;
    yield { ...result, sliceRows: rows };
    if (performance.now() - startedAt >= ms * (1 - SLICE_SHARE)) return;
  }
}

/**
 * The position about `rows` events after the query's cursor, whether they match or not; undefined if its time range has
 * fewer. It is always past the cursor. Only visible events count, because the reader is told where a slice ends.
 */
export async function findSliceEnd(
  db: Database,
  query: Slice,
  rows: number,
  { minRows }: Budget,
  signal: AbortSignal | undefined,
): Promise<Cursor | undefined> {
  const statistics = await storeStatistics(db);
  const hidesEvents = isRestricted(query.filter);
  const estimated =
    !hidesEvents && rows > MAX_COUNTED_RATIO * minRows && estimateSliceEnd(query, rows, statistics);
  if (estimated !== false) return estimated;
  const parameters = createParameters();
  const columns = `${microsSql("occurred_at")} as micros, partition, "offset"`;
  const text = hidesEvents
    ? selectNthVisible(columns, query, rows, statistics, parameters)
    : selectNth(columns, query, rows, parameters);
  const [row] = await read<{ micros: string; partition: number; offset: string }>(
    db,
    parameters.statement(text),
    signal,
  );
  return row && { occurredAt: BigInt(row.micros), partition: row.partition, offset: BigInt(row.offset) };
}

/** Returns false if the events are too close in time for an estimate. */
function estimateSliceEnd(
  query: Slice,
  rows: number,
  statistics: StoreStatistics,
): Cursor | undefined | false {
  const { from, before } = rangeOf(query);
  const isNewestFirst = query.order === "time desc";
  const [start, stop] = isNewestFirst ? [before, from] : [from, before];
  const periods = isNewestFirst ? statistics.periods.toReversed() : statistics.periods;
  const end = advanceBy({ periods, stop, isNewestFirst }, start, rows, () => 1);
  const range = between(start, end);
  if (isShort(range) || estimateRows(range, statistics) > 2 * rows) return false;
  return end === stop ? undefined : cursorAt(BigInt(end) * 1_000n);
}

/** The position between the events before a time (microseconds since 1970) and those at or after it. */
export function cursorAt(occurredAt: bigint): Cursor {
  return { occurredAt, partition: -1, offset: 0n };
}

function isShort({ from, before }: TimeRange): boolean {
  return before - from <= SHORT_RANGE_MS;
}
