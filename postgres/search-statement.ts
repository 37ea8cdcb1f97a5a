import type pg from "pg";

import { type Filter } from "#core/filter/tree.ts";

import { encodeTimestamptz } from "./binary-format.ts";
import { compileFilter } from "./filter.ts";
import { compileLogRange } from "./log-range.ts";
import { BY_PAGE_INDEX, compileKeys } from "./page-keys.ts";
import { createParameters, type Parameters } from "./parameters.ts";
import {
  estimateEvents,
  type EventOrder,
  isDeep,
  type Needs,
  type Question,
  type Selection,
  type Windows,
  windowsFor,
} from "./search-plan.ts";
import { type Window } from "./search-windows.ts";
import { IS_SKEWED } from "./skew.ts";
import { type StoreStatistics } from "./store-statistics.ts";
import { bindBounds, bindStretch, isWithin, occursWithin, spanOf, stretchOf } from "./stretch.ts";
import { compileCheck, compileNeeds, termNeeds } from "./term-needs.ts";
import { bindBlocks, type BlockKind, IN_BLOCKS, JOIN_KEYS, needsBeside } from "./time-blocks.ts";

const ORDERS: Readonly<Record<EventOrder, { readonly compare: "<" | ">"; readonly by: string }>> = {
  "time desc": { compare: "<", by: `occurred_at desc, partition desc, "offset" desc` },
  time: { compare: ">", by: `occurred_at, partition, "offset"` },
};

/**
 * Up to so many candidates are sorted first, where it takes their payload to see whether they match, and then looked at until enough do. They are
 * sorted as whole rows; more have no room in memory.
 */
const SORTED = 10_000;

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
  { windows, needs }: Windows,
  parameters: Parameters,
): string {
  const { compare, by } = ORDERS[order];
  const { bind } = parameters;
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const most = bind(limit, "int8");
  const isBeyond =
    after &&
    `(occurred_at, partition, "offset") ${compare} (${bind(encodeTimestamptz(after.occurredAt), "timestamptz")}, ${bind(after.partition, "int4")}, ${bind(after.offset, "int8")})`;
  // The condition on a text is so long that to plan it for each part took 30 ms: the parts give whole rows to one that they share.
  const given = isDeep(filter) ? "*" : columns;
  const walk = (run: Run): string => {
    const check = isDeep(filter) ? compileHelping(filter!, parameters) : matches;
    const [index, passing] =
      run[0].way === "skewed"
        ? [IS_SKEWED, [compileReceived({ filter, now }, parameters)]]
        : [BY_PAGE_INDEX, compileKeys(filter, parameters)];
    const indexed = [index, ...passing, compileStretch(run, parameters), isBeyond];
    const isShort = run.reduce((sum, { candidates }) => sum + candidates, 0) <= SHORT_WALK;
    // What the index checks cannot be put off, so the windows are begun one by one.
    if (!isShort && passing.length > 0)
      return inEach(
        run,
        `select ${given} from events.event${where(IN_WINDOW, ...indexed, check)} order by ${by}`,
        parameters,
      );
    const ordered = `select * from events.event${where(...indexed, isShort && check)} order by ${by} offset 0`;
    return `select ${given} from (${ordered}) as event${where(!isShort && check)}`;
  };
  const sort = (run: Run): string => {
    if (!isDeep(filter)) return `${where(isBeyond, matches)} order by ${by} limit ${most}`;
    if (run.every(({ candidates }) => candidates <= SORTED))
      return `${where(isBeyond)} order by ${by} offset 0`;
    return `${where(isBeyond, `(not are_many or ${matches})`)} order by ${by} limit case when are_many then ${most} end`;
  };
  const all = runsOf(windows)
    .map((run) =>
      run[0].way === "walk" || run[0].way === "skewed"
        ? walk(run)
        : gather(run, needs!, parameters, (candidates) => `select ${given} from ${candidates}${sort(run)}`),
    )
    .join(" union all ");
  return isDeep(filter)
    ? `select ${columns} from (${all} offset 0) as event${where(matches)} limit ${most}`
    : `${all} limit ${most}`;
}

/** Windows that follow each other and are gone through in the same way. */
type Run = [Window, ...Window[]];

function runsOf(windows: readonly Window[]): readonly Run[] {
  const runs: Run[] = [];
  for (const window of windows) {
    const last = runs.at(-1);
    if (last?.[0].way === window.way) last.push(window);
    else runs.push([window]);
  }
  return runs;
}

/**
 * A query that goes through some windows, and gives of each what `select` makes of its candidates. The windows are values, so that one plan serves
 * any number of them, and those that it never comes to cost nothing.
 */
function gather(
  run: Run,
  needs: Needs,
  parameters: Parameters,
  select: (candidates: string) => string,
): string {
  const { bind } = parameters;
  const inBlocks = run.filter((each) => each.way === "blocks");
  const arrays = {
    first_time: bindBounds(run, "from", parameters),
    end_time: bindBounds(run, "before", parameters),
    are_many: bind(
      run.map(({ candidates }) => candidates > SORTED),
      "bool[]",
    ),
    ...(inBlocks.length > 0 && bindBlocks(inBlocks, parameters)),
  };
  const indexed = compileIndexed(
    needs,
    inBlocks.map(({ blocks }) => blocks),
    parameters,
  );
  // The months are left out of each window, and of the run before it begins. `offset 0` keeps the order and the filter from the planner, which might
  // walk for them.
  const times = [occursWithin(WINDOW), occursWithin(bindStretch(spanOf(run), parameters))];
  const candidates = `(select * from events.event${where(...times, indexed)} offset 0) as event`;
  return `select found.* from unnest(${Object.values(arrays).join(", ")}) as each (${Object.keys(arrays).join(", ")})${inBlocks.length > 0 ? ` ${JOIN_KEYS}` : ""} cross join lateral (${select(candidates)}) as found`;
}

/** The bounds of receive_time, as a condition that event_skewed_idx checks by itself. */
function compileReceived({ filter, now }: Question, parameters: Parameters): string {
  return isWithin("receive_time", bindStretch(stretchOf(filter, now, "receive_time"), parameters));
}

const WINDOW = ["first_time", "end_time"] as const;
const IN_WINDOW = isWithin("occurred_at", WINDOW);

/** A query for what another, which says {@link IN_WINDOW}, has found in each of some windows. */
function inEach(run: Run, found: string, parameters: Parameters): string {
  const bounds = `${bindBounds(run, "from", parameters)}, ${bindBounds(run, "before", parameters)}`;
  return `select found.* from unnest(${bounds}) as each (first_time, end_time) cross join lateral (${found} offset 0) as found`;
}

/** What an index is asked for in some windows, which have these kinds of blocks, or none. */
function compileIndexed(needs: Needs, kinds: readonly BlockKind[], parameters: Parameters): string {
  if ("partitions" in needs) return compileLogRange(needs, parameters);
  if (kinds.length === 0) return compileNeeds(needs, parameters);
  return compileNeeds(needsBeside(kinds, needs), parameters, IN_BLOCKS);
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
  const { windows, needs } = windowsFor(all, statistics);
  const matches = filter && `(${compileFilter(filter, { parameters, now })}) is true`;
  const select = (...own: readonly string[]): string =>
    `select ${columns} from events.event${where(...own, matches)}`;
  const parts = runsOf(windows).map((run) => {
    if (run[0].way === "walk") return select(BY_PAGE_INDEX, compileStretch(run, parameters));
    if (run[0].way === "skewed")
      return select(compileStretch(run, parameters), IS_SKEWED, compileReceived(all, parameters));
    return gather(
      run,
      needs!,
      parameters,
      (candidates) => `select ${columns} from ${candidates}${where(matches)}`,
    );
  });
  return parts.join(" union all ");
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
