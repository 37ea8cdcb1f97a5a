import type pg from "pg";

import { type Filter } from "#core/filter/tree.ts";

import { encodeTimestamptz } from "../db/binary-format.ts";
import { compileFilter } from "../filter/compile.ts";
import { PAGE_INDEX_PREDICATE, compilePageIndexConditions } from "./planner/page-index.ts";
import { createParameters, type Parameters } from "../db/parameters.ts";
import {
  estimateEvents,
  type EventOrder,
  needsPayload,
  type SearchQuery,
  type PageQuery,
  MAX_SORTED,
  type SearchPlan,
  planSearch,
} from "./planner/plan.ts";
import { IS_SKEWED } from "./planner/skew.ts";
import { type StoreStatistics } from "./planner/statistics.ts";
import { bindRange, isWithin, spanOf, timeRangeOf } from "./planner/time-range.ts";
import { compileCheck, requiredTerms } from "./planner/required-terms.ts";
import {
  isPrefiltered,
  candidatesOf,
  IN_WINDOW,
  forEachWindow,
  type Run,
  runsOf,
  withPrefilters,
} from "./window-sql.ts";

const ORDERS: Readonly<Record<EventOrder, { readonly compare: "<" | ">"; readonly by: string }>> = {
  "time desc": { compare: "<", by: `occurred_at desc, partition desc, "offset" desc` },
  time: { compare: ">", by: `occurred_at, partition, "offset"` },
};

/**
 * Up to so many events of a walk are checked where they are read, in half the time. But then each month looks for its first match before any is
 * given, and may have none.
 */
const SHORT_SCAN_ROWS = 40_000;

/** The order as SQL. */
export function orderBy(order: EventOrder): string {
  return ORDERS[order].by;
}

/**
 * A query for the columns of the selected events, in order, whose parameters are among those given. The events of each window come after those of
 * the one before; PostgreSQL begins with one where those before it had too few.
 */
export function selectEvents(
  columns: string,
  { filter, now, order, after, limit }: PageQuery,
  plan: SearchPlan,
  parameters: Parameters,
): string {
  const { windows, lookup, prefilters } = plan;
  const { compare, by } = ORDERS[order];
  const { bind } = parameters;
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const limitParameter = bind(limit, "int8");
  const afterCursor =
    after &&
    `(occurred_at, partition, "offset") ${compare} (${bind(encodeTimestamptz(after.occurredAt), "timestamptz")}, ${bind(after.partition, "int4")}, ${bind(after.offset, "int8")})`;
  // The condition on a text is so long that to plan it for each part took 30 ms: the parts give whole rows to one that they share.
  const innerColumns = needsPayload(filter) ? "*" : columns;
  const sorted = (candidates: string, mayBeMany = false): string => {
    const select = `select ${innerColumns} from ${candidates}`;
    if (!needsPayload(filter))
      return `${select}${where(afterCursor, matches)} order by ${by} limit ${limitParameter}`;
    if (!mayBeMany) return `${select}${where(afterCursor)} order by ${by} offset 0`;
    return `${select}${where(afterCursor, `(not are_many or ${matches})`)} order by ${by} limit case when are_many then ${limitParameter} end`;
  };
  const each = (run: Run, own: string): string =>
    forEachWindow(run, { scan: own, fromCandidates: sorted }, prefilters, parameters);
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
    const indexed = [index, ...indexConditions, compileRunRange(run, parameters), afterCursor];
    const isShort = run.reduce((sum, { candidates }) => sum + candidates, 0) <= SHORT_SCAN_ROWS;
    // What the index checks cannot be put off, so the windows are begun one by one.
    if (isPrefiltered(run) || (!isShort && indexConditions.length > 0))
      return each(
        run,
        `select ${innerColumns} from events.event${where(IN_WINDOW, ...indexed, check)} order by ${by}`,
      );
    const ordered = `select * from events.event${where(...indexed, isShort && check)} order by ${by} offset 0`;
    return `select ${innerColumns} from (${ordered}) as event${where(!isShort && check)}`;
  };
  const all = runsOf(windows)
    .map((run) => (run[0].scan === "walk" || run[0].scan === "skewed" ? orderedScan(run) : bitmapScan(run)))
    .join(" union all ");
  const found = needsPayload(filter)
    ? `select ${columns} from (${all} offset 0) as event${where(matches)}`
    : all;
  return withPrefilters(`${found} limit ${limitParameter}`, plan, parameters);
}

/** The bounds of receive_time, as a condition that event_skewed_idx checks by itself. */
function compileReceived({ filter, now }: SearchQuery, parameters: Parameters): string {
  return isWithin("receive_time", bindRange(timeRangeOf(filter, now, "receive_time"), parameters));
}

/** The time of some windows as a condition that event_page_idx serves. */
function compileRunRange(run: Run, parameters: Parameters): string {
  return isWithin("occurred_at", bindRange(spanOf(run), parameters));
}

/** A query for the columns of some of the newest events that match, in their order. */
export function selectNewest(
  columns: string,
  { filter, now, limit }: SearchQuery & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const pageQuery: PageQuery = { filter, now, order: "time desc", after: undefined, limit };
  return selectEvents(columns, pageQuery, planSearch(pageQuery, statistics), parameters);
}

/** A query for the columns of all events that match, in no order. */
export function selectAll(
  columns: string,
  { filter, now }: SearchQuery,
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const all: PageQuery = { filter, now, order: "time desc", after: undefined, limit: Infinity };
  const plan = planSearch(all, statistics);
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const select = (...own: readonly string[]): string =>
    `select ${columns} from events.event${where(...own, matches)}`;
  const among = (candidates: string): string => `select ${columns} from ${candidates}${where(matches)}`;
  const each = (run: Run, own: string): string =>
    forEachWindow(run, { scan: own, fromCandidates: among }, plan.prefilters, parameters);
  const parts = runsOf(plan.windows).map((run) => {
    if (run[0].scan === "skewed")
      return select(compileRunRange(run, parameters), IS_SKEWED, compileReceived(all, parameters));
    if (run[0].scan !== "walk") return each(run, among(candidatesOf(run, plan.lookup!, parameters)));
    const indexed = [PAGE_INDEX_PREDICATE, compileRunRange(run, parameters)];
    return isPrefiltered(run) ? each(run, select(IN_WINDOW, ...indexed)) : select(...indexed);
  });
  return withPrefilters(parts.join(" union all "), plan, parameters);
}

/** The event's terms, where it is worth while to look at them before the filter is asked; in a form that no index serves. */
function compileTermPrecheck(filter: Filter, parameters: Parameters): string | undefined {
  const lookup = requiredTerms(filter);
  const check = lookup && compileCheck(lookup, parameters);
  return check && `${check} is true`;
}

/**
 * A query for the columns of some of the events that match, in no order: of all where there are fewer than `limit`. Where there are many
 * times as many, the newest are looked for, one after another.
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

/** To list an event by the index takes a quarter of the time that it takes to read it. */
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
