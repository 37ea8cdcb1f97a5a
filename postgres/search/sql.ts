import type pg from "pg";

import { type Filter } from "#core/filter/tree.ts";

import { encodeTimestamptz } from "../db/binary-format.ts";
import { compileFilter } from "../filter/compile.ts";
import { BY_PAGE_INDEX, compileKeys } from "./planner/page-keys.ts";
import { createParameters, type Parameters } from "../db/parameters.ts";
import {
  estimateEvents,
  type EventOrder,
  isDeep,
  type Question,
  type Selection,
  SORTED,
  type Windows,
  windowsFor,
} from "./planner/plan.ts";
import { IS_SKEWED } from "./planner/skew.ts";
import { type StoreStatistics } from "./planner/store-statistics.ts";
import { bindStretch, isWithin, spanOf, stretchOf } from "./planner/time-range.ts";
import { compileCheck, termNeeds } from "./planner/term-needs.ts";
import { areSifted, candidatesOf, IN_WINDOW, inEach, type Run, runsOf, withSieves } from "./window-sql.ts";

const ORDERS: Readonly<Record<EventOrder, { readonly compare: "<" | ">"; readonly by: string }>> = {
  "time desc": { compare: "<", by: `occurred_at desc, partition desc, "offset" desc` },
  time: { compare: ">", by: `occurred_at, partition, "offset"` },
};

/**
 * Up to so many events of a walk are checked where they are read, in half the time. But then each month looks for its first match before any is
 * given, and may have none.
 */
const SHORT_WALK = 40_000;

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
  { filter, now, order, after, limit }: Selection,
  plan: Windows,
  parameters: Parameters,
): string {
  const { windows, needs, sieves } = plan;
  const { compare, by } = ORDERS[order];
  const { bind } = parameters;
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const most = bind(limit, "int8");
  const isBeyond =
    after &&
    `(occurred_at, partition, "offset") ${compare} (${bind(encodeTimestamptz(after.occurredAt), "timestamptz")}, ${bind(after.partition, "int4")}, ${bind(after.offset, "int8")})`;
  // The condition on a text is so long that to plan it for each part took 30 ms: the parts give whole rows to one that they share.
  const given = isDeep(filter) ? "*" : columns;
  const sorted = (candidates: string, mayBeMany = false): string => {
    const select = `select ${given} from ${candidates}`;
    if (!isDeep(filter)) return `${select}${where(isBeyond, matches)} order by ${by} limit ${most}`;
    if (!mayBeMany) return `${select}${where(isBeyond)} order by ${by} offset 0`;
    return `${select}${where(isBeyond, `(not are_many or ${matches})`)} order by ${by} limit case when are_many then ${most} end`;
  };
  const each = (run: Run, own: string): string => inEach(run, { own, among: sorted }, sieves, parameters);
  const gather = (run: Run): string => {
    const mayBeMany = run.some(({ candidates }) => candidates > SORTED);
    return each(run, sorted(candidatesOf(run, needs!, parameters), mayBeMany));
  };
  const walk = (run: Run): string => {
    const check = isDeep(filter) ? compileHelping(filter!, parameters) : matches;
    const [index, passing] =
      run[0].way === "skewed"
        ? [IS_SKEWED, [compileReceived({ filter, now }, parameters)]]
        : [BY_PAGE_INDEX, compileKeys(filter, parameters)];
    const indexed = [index, ...passing, compileStretch(run, parameters), isBeyond];
    const isShort = run.reduce((sum, { candidates }) => sum + candidates, 0) <= SHORT_WALK;
    // What the index checks cannot be put off, so the windows are begun one by one.
    if (areSifted(run) || (!isShort && passing.length > 0))
      return each(
        run,
        `select ${given} from events.event${where(IN_WINDOW, ...indexed, check)} order by ${by}`,
      );
    const ordered = `select * from events.event${where(...indexed, isShort && check)} order by ${by} offset 0`;
    return `select ${given} from (${ordered}) as event${where(!isShort && check)}`;
  };
  const all = runsOf(windows)
    .map((run) => (run[0].way === "walk" || run[0].way === "skewed" ? walk(run) : gather(run)))
    .join(" union all ");
  const found = isDeep(filter) ? `select ${columns} from (${all} offset 0) as event${where(matches)}` : all;
  return withSieves(`${found} limit ${most}`, plan, parameters);
}

/** The bounds of receive_time, as a condition that event_skewed_idx checks by itself. */
function compileReceived({ filter, now }: Question, parameters: Parameters): string {
  return isWithin("receive_time", bindStretch(stretchOf(filter, now, "receive_time"), parameters));
}

/** The time of some windows as a condition that event_page_idx serves. */
function compileStretch(run: Run, parameters: Parameters): string {
  return isWithin("occurred_at", bindStretch(spanOf(run), parameters));
}

/** A query for the columns of some of the newest events that match, in their order. */
export function selectNewest(
  columns: string,
  { filter, now, limit }: Question & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const selection: Selection = { filter, now, order: "time desc", after: undefined, limit };
  return selectEvents(columns, selection, windowsFor(selection, statistics), parameters);
}

/** A query for the columns of all events that match, in no order. */
export function selectAll(
  columns: string,
  { filter, now }: Question,
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const all: Selection = { filter, now, order: "time desc", after: undefined, limit: Infinity };
  const plan = windowsFor(all, statistics);
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const select = (...own: readonly string[]): string =>
    `select ${columns} from events.event${where(...own, matches)}`;
  const among = (candidates: string): string => `select ${columns} from ${candidates}${where(matches)}`;
  const each = (run: Run, own: string): string => inEach(run, { own, among }, plan.sieves, parameters);
  const parts = runsOf(plan.windows).map((run) => {
    if (run[0].way === "skewed")
      return select(compileStretch(run, parameters), IS_SKEWED, compileReceived(all, parameters));
    if (run[0].way !== "walk") return each(run, among(candidatesOf(run, plan.needs!, parameters)));
    const walked = [BY_PAGE_INDEX, compileStretch(run, parameters)];
    return areSifted(run) ? each(run, select(IN_WINDOW, ...walked)) : select(...walked);
  });
  return withSieves(parts.join(" union all "), plan, parameters);
}

/** The event's terms, where it is worth while to look at them before the filter is asked; in a form that no index serves. */
function compileHelping(filter: Filter, parameters: Parameters): string | undefined {
  const needs = termNeeds(filter);
  const check = needs && compileCheck(needs, parameters);
  return check && `${check} is true`;
}

/**
 * A query for the columns of some of the events that match, in no order: of all where there are fewer than `limit`. Where there are many
 * times as many, the newest are looked for, one after another.
 */
export function selectSome(
  columns: string,
  { limit, ...question }: Question & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  return estimateEvents(question, statistics) > MANY_TIMES * limit
    ? selectNewest(columns, { ...question, limit }, statistics, parameters)
    : `${selectAll(columns, question, statistics, parameters)} limit ${parameters.bind(limit, "int8")}`;
}

/** To list an event by the index takes a quarter of the time that it takes to read it. */
const MANY_TIMES = 4;

/** {@link selectEvents} as a statement. */
export function selectStatement(columns: string, selection: Selection, windows: Windows): pg.QueryConfig {
  const parameters = createParameters();
  const text = selectEvents(columns, selection, windows, parameters);
  return parameters.statement(text);
}

function where(...conditions: readonly (string | false | undefined)[]): string {
  const all = conditions.filter((each) => typeof each === "string");
  return all.length === 0 ? "" : ` where ${all.join(" and ")}`;
}
