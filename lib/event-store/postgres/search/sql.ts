import type pg from "pg";

import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { isRestriction } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type EventOrder, type SearchQuery } from "#core/store/search.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { createParameters, type Parameters } from "#postgres/db/encoding/parameters.ts";

import { compileFilter } from "#postgres/filter/compile.ts";
import { bindRange, isWithin, spanOf, timeRangeOf } from "../../time-range.ts";
import { PAGE_INDEX_PREDICATE, compilePageIndexConditions } from "./planner/page-index.ts";
import {
  estimateEvents,
  needsPayload,
  type PageQuery,
  MAX_SORTED,
  type SearchPlan,
  planSearch,
  rangeOf,
} from "./planner/plan.ts";
import { compileCheck, requiredTerms } from "./planner/required-terms.ts";
import { IS_SKEWED } from "./planner/skew.ts";
import { type StoreStatistics } from "./planner/statistics.ts";
import {
  isPrefiltered,
  candidatesOf,
  IN_WINDOW,
  forEachWindow,
  type Run,
  runsOf,
  withPrefilters,
} from "./window-sql.ts";

/** Each order's ORDER BY list, and the operators that compare an event with the query's two cursors. */
const ORDERS: Readonly<Record<EventOrder, Readonly<Record<"by" | "after" | "through", string>>>> = {
  "time desc": { by: `occurred_at desc, partition desc, "offset" desc`, after: "<", through: ">=" },
  time: { by: `occurred_at, partition, "offset"`, after: ">", through: "<=" },
};

/**
 * An ordered scan of up to this many rows applies the filter in the scan itself, which is twice as fast. The drawback
 * is that every period must look for its first match, which may not exist, before any row is returned.
 */
const SHORT_SCAN_ROWS = 40_000;

/** SQL: the ORDER BY list for an order. */
export function orderBy(order: EventOrder): string {
  return ORDERS[order].by;
}

/**
 * SQL: selects the columns of a page's events, in order, binding values to `parameters`. The windows are concatenated,
 * and PostgreSQL starts a window only if the earlier ones did not fill the page.
 */
export function selectEvents(
  columns: string,
  query: PageQuery,
  plan: SearchPlan,
  parameters: Parameters,
): string {
  const { filter, now, order, limit } = query;
  const { windows, lookup, prefilters } = plan;
  const { by } = ORDERS[order];
  const { bind } = parameters;
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const limitParameter = bind(limit, "int8");
  const betweenCursors = compileCursors(query, parameters);
  // A payload condition is expensive to plan, so it appears once, in an outer query over whole rows from all parts.
  const innerColumns = needsPayload(filter) ? "*" : columns;
  const sorted = (candidates: string, mayBeMany = false): string => {
    const select = `select ${innerColumns} from ${candidates}`;
    if (!needsPayload(filter))
      return `${select}${where(betweenCursors, matches)} order by ${by} limit ${limitParameter}`;
    if (!mayBeMany) return `${select}${where(betweenCursors)} order by ${by} offset 0`;
    return `${select}${where(betweenCursors, `(not are_many or ${matches})`)} order by ${by} limit case when are_many then ${limitParameter} end`;
  };
  const each = (run: Run, scan: string): string =>
    forEachWindow(run, { scan, fromCandidates: sorted }, prefilters, parameters);
  const bitmapScan = (run: Run): string => {
    const mayBeMany = run.some(({ candidates }) => candidates > MAX_SORTED);
    return each(run, sorted(candidatesOf(run, lookup!, parameters), mayBeMany));
  };
  const orderedScan = (run: Run): string => {
    const check = needsPayload(filter) ? compileTermPrecheck(filter!, parameters) : matches;
    const [index, indexConditions] =
      run[0].scan === "skewed"
        ? [IS_SKEWED, [compileReceived({ filter, now }, parameters)]]
        : [PAGE_INDEX_PREDICATE, compilePageIndexConditions(filter, parameters)];
    const inRun = compileRunRange(run, parameters);
    // PostgreSQL positions a backward scan by the first bound given. In a slice the cursor is the tighter one, by far
    // if many events share its time.
    const bounds = query.isOrderedScan ? [betweenCursors, inRun] : [inRun, betweenCursors];
    const indexed = [index, ...indexConditions, ...bounds];
    const isShort =
      query.isOrderedScan || run.reduce((sum, { candidates }) => sum + candidates, 0) <= SHORT_SCAN_ROWS;
    // Index conditions cannot move to an outer query, so the windows are started one at a time.
    if (isPrefiltered(run) || (!isShort && indexConditions.length > 0))
      return each(
        run,
        `select ${innerColumns} from events.event${where(IN_WINDOW, ...indexed, check)} order by ${by}`,
      );
    const ordered = `select * from events.event${where(...indexed, isShort && check)} order by ${by} offset 0`;
    return `select ${innerColumns} from (${ordered}) as event${where(!isShort && check)}`;
  };
  // The cursors stay outside the index scan, which might otherwise start at them for every window.
  const timesScan = (run: Run): string => {
    const ordered = `select * from events.event${where(IN_WINDOW, PAGE_INDEX_PREDICATE)} order by ${by} offset 0`;
    const check = !needsPayload(filter) && matches;
    return each(run, `select ${innerColumns} from (${ordered}) as event${where(betweenCursors, check)}`);
  };
  const all = runsOf(windows)
    .map((run) => {
      if (run[0].scan === "times") return timesScan(run);
      return run[0].scan === "ordered" || run[0].scan === "skewed" ? orderedScan(run) : bitmapScan(run);
    })
    .join(" union all ");
  const found = needsPayload(filter)
    ? `select ${columns} from (${all} offset 0) as event${where(matches)}`
    : all;
  return withPrefilters(`${found} limit ${limitParameter}`, plan, parameters);
}

/** Whether an event is between the query's cursors; undefined if it has none. */
function compileCursors(query: Omit<PageQuery, "limit">, { bind }: Parameters): string | undefined {
  const conditions = (["after", "through"] as const).flatMap((side) => {
    const cursor = query[side];
    if (cursor === undefined) return [];
    const time = bind(encodeTimestamptz(cursor.occurredAt), "timestamptz");
    const position = `(${time}, ${bind(cursor.partition, "int4")}, ${bind(cursor.offset, "int8")})`;
    return `(occurred_at, partition, "offset") ${ORDERS[query.order][side]} ${position}`;
  });
  return conditions.length === 0 ? undefined : conditions.join(" and ");
}

/**
 * SQL: selects the columns of the `n`-th event after the query's cursor, counting all events in its time range whether
 * they match or not. The columns may use only the sort keys, which event_page_idx has.
 */
export function selectNth(
  columns: string,
  query: Omit<PageQuery, "limit">,
  n: number,
  parameters: Parameters,
): string {
  const inRange = isWithin("occurred_at", bindRange(rangeOf(query), parameters));
  // The cursor comes first, as in a slice's ordered scan.
  const conditions = where(PAGE_INDEX_PREDICATE, compileCursors(query, parameters), inRange);
  const keys = `select occurred_at, partition, "offset" from events.event${conditions} order by ${orderBy(query.order)}`;
  return `select ${columns} from (${keys} offset ${parameters.bind(n - 1, "int8")} limit 1) as event`;
}

/** SQL: like {@link selectNth} for a restricted filter, but counts only the events that are visible. */
export function selectNthVisible(
  columns: string,
  query: Omit<PageQuery, "limit">,
  n: number,
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const of = conjunctsOf(query.filter!).filter(
    (each) => isRestriction(each) || (each.kind === "compare" && each.field.kind === "time"),
  );
  const first: PageQuery = { ...query, filter: { kind: "and", of }, limit: n };
  const keys = selectEvents(
    `occurred_at, partition, "offset"`,
    first,
    planSearch(first, statistics),
    parameters,
  );
  return `select ${columns} from (${keys}) as event offset ${parameters.bind(n - 1, "int8")}`;
}

/** The receive_time bounds, as a condition that event_skewed_idx checks without fetching the row. */
function compileReceived({ filter, now }: SearchQuery, parameters: Parameters): string {
  return isWithin("receive_time", bindRange(timeRangeOf(filter, now, "receive_time"), parameters));
}

/** A run's time range, as a condition that event_page_idx serves. */
function compileRunRange(run: Run, parameters: Parameters): string {
  return isWithin("occurred_at", bindRange(spanOf(run), parameters));
}

/** SQL: selects the columns of the newest `limit` matches, in order. */
export function selectNewest(
  columns: string,
  { filter, now, limit }: SearchQuery & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const pageQuery: PageQuery = { filter, now, order: "time desc", after: undefined, limit };
  return selectEvents(columns, pageQuery, planSearch(pageQuery, statistics), parameters);
}

/** SQL: selects the columns of all matches, unordered. */
export function selectAll(
  columns: string,
  { filter, now }: SearchQuery,
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const all: PageQuery = { filter, now, order: "time desc", after: undefined, limit: Infinity };
  const plan = planSearch(all, statistics);
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const select = (...conditions: readonly string[]): string =>
    `select ${columns} from events.event${where(...conditions, matches)}`;
  const among = (candidates: string): string => `select ${columns} from ${candidates}${where(matches)}`;
  const each = (run: Run, scan: string): string =>
    forEachWindow(run, { scan, fromCandidates: among }, plan.prefilters, parameters);
  const parts = runsOf(plan.windows).map((run) => {
    if (run[0].scan === "skewed")
      return select(compileRunRange(run, parameters), IS_SKEWED, compileReceived(all, parameters));
    if (run[0].scan === "times") return each(run, select(IN_WINDOW, PAGE_INDEX_PREDICATE));
    if (run[0].scan !== "ordered") return each(run, among(candidatesOf(run, plan.lookup!, parameters)));
    const indexed = [PAGE_INDEX_PREDICATE, compileRunRange(run, parameters)];
    return isPrefiltered(run) ? each(run, select(IN_WINDOW, ...indexed)) : select(...indexed);
  });
  return withPrefilters(parts.join(" union all "), plan, parameters);
}

/** A cheap check of the event's terms to run before the filter, if worthwhile. No index serves this form. */
function compileTermPrecheck(filter: Filter, parameters: Parameters): string | undefined {
  const lookup = requiredTerms(filter);
  const check = lookup && compileCheck(lookup, parameters);
  return check && `${check} is true`;
}

/**
 * SQL: selects the columns of up to `limit` matches, unordered. If far more are expected, it scans for the newest ones.
 */
export function selectSome(
  columns: string,
  { limit, ...query }: SearchQuery & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  return estimateEvents(query, statistics) > ORDERED_SCAN_RATIO * limit
    ? selectNewest(columns, { ...query, limit }, statistics, parameters)
    : `${selectAll(columns, query, statistics, parameters)} limit ${parameters.bind(limit, "int8")}`;
}

/** Listing an event from the index takes a quarter of the time of fetching it. */
const ORDERED_SCAN_RATIO = 4;

/** {@link selectEvents} as a statement. */
export function selectStatement(columns: string, pageQuery: PageQuery, windows: SearchPlan): pg.QueryConfig {
  const parameters = createParameters();
  const text = selectEvents(columns, pageQuery, windows, parameters);
  return parameters.statement(text);
}

function where(...conditions: readonly (string | false | undefined)[]): string {
  const all = conditions.filter((each) => typeof each === "string");
  return all.length === 0 ? "" : ` where ${all.join(" and ")}`;
}
