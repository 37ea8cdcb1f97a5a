import type pg from "pg";

import { costOf } from "#core/filter/cost.ts";
import { type Filter } from "#core/filter/tree.ts";

import { encodeTimestamptz, encodeTimestamptzs } from "./binary-format.ts";
import { estimateRows, rareNeeds } from "./estimates.ts";
import { compileFilter } from "./filter.ts";
import { compileLogRange, logRange, type OffsetsOfPartitions } from "./log-range.ts";
import { BY_PAGE_INDEX, compileKeys, keyedNeeds } from "./page-keys.ts";
import { createParameters, type Parameters } from "./parameters.ts";
import { chooseWindows, type Window, type WindowQuery } from "./search-windows.ts";
import { areSkewedFewer, IS_SKEWED, punctualPart, skewedWindows } from "./skew.ts";
import { type StoreStatistics } from "./store-statistics.ts";
import { checksOf, compileCheck, compileNeeds, type TermNeeds, termNeeds } from "./term-needs.ts";
import {
  bindBlocks,
  type BlockKind,
  blockKinds,
  IN_BLOCKS,
  JOIN_KEYS,
  millisOf,
  needsBeside,
  requiredValue,
  type Stretch,
  stretchOf,
} from "./time-blocks.ts";

/** "time desc": the newest first; "time": the oldest first. Equal times go by (partition, offset), the same way round. */
export type EventOrder = "time desc" | "time";

/** The place of an event in the order of a search: `occurredAt` of events.ts and its position. */
export interface Cursor {
  /** Microseconds since 1970. */
  readonly occurredAt: bigint;
  readonly partition: number;
  readonly offset: bigint;
}

/** Which events are asked for. */
export interface Question {
  /** undefined: all. */
  readonly filter: Filter | undefined;
  /** The moment from which relative times of the filter count, in milliseconds since 1970. */
  readonly now: number;
}

/** Events in an order, from a place on. */
export interface Selection extends Question {
  readonly order: EventOrder;
  /** The last event of the page before; undefined for the first page. */
  readonly after: Cursor | undefined;
  /** Events at most. */
  readonly limit: number;
}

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

/** What an index is asked for. */
type Needs = TermNeeds | OffsetsOfPartitions;

/** How the events are looked for. The answer is the same for any. */
export interface Windows {
  /** In the order asked for; together they are all of the time that is asked about. */
  readonly windows: readonly Window[];
  /** What the index of terms is asked for, or that of the log. */
  readonly needs: Needs | undefined;
}

/** The windows for a selection, whose limit may be Infinity; see {@link chooseWindows}. */
export function windowsFor(selection: Selection, statistics: StoreStatistics): Windows {
  const { filter, now, order, after } = selection;
  const isNewestFirst = order === "time desc";
  let { from, before } = stretchOf(filter, now);
  if (after && isNewestFirst) before = Math.min(before, millisOf(after.occurredAt) + 1);
  else if (after) from = Math.max(from, millisOf(after.occurredAt));
  const all = { from, before };
  const atOnce = [{ from, before, way: "gather", candidates: 0 }] as const;
  const needs = filter && termNeeds(filter);
  const asked = needs && rareNeeds(needs, statistics);
  // The statistics cannot know how rare an id is.
  if (requiredValue(filter, "id") !== undefined) return { windows: atOnce, needs: asked };
  const offsets = logRange(filter, statistics);
  if (
    offsets !== undefined &&
    (needs === undefined || offsets.events <= estimateRows(all, statistics, needs))
  )
    return { windows: atOnce, needs: offsets };
  const own = areSkewedFewer(all, needs, statistics) ? punctualPart(all, filter, now) : all;
  const windows = windowsWithin(own, selection, { needs, asked }, statistics);
  const earlier = skewedWindows({ from, before: own.from }, statistics);
  const later = skewedWindows({ from: own.before, before }, statistics);
  return {
    windows: isNewestFirst
      ? [...later.toReversed(), ...windows, ...earlier.toReversed()]
      : [...earlier, ...windows, ...later],
    needs: asked,
  };
}

function windowsWithin(
  stretch: Stretch,
  { filter, order, limit }: Selection,
  { needs, asked }: Readonly<Record<"needs" | "asked", TermNeeds | undefined>>,
  statistics: StoreStatistics,
): readonly Window[] {
  // For no time at all the index would give what a month has.
  if (needs === undefined || asked === undefined || stretch.from >= stretch.before)
    return [{ ...stretch, way: "walk", candidates: Infinity }];
  const [kinds, depth] = [blockKinds(filter), depthOf(filter, needs)];
  return chooseWindows(
    {
      ...stretch,
      needs,
      asked,
      keyed: keyedNeeds(filter),
      kinds,
      depth,
      isNewestFirst: order === "time desc",
      limit,
    },
    statistics,
  );
}

function depthOf(filter: Filter | undefined, needs: TermNeeds): WindowQuery["depth"] {
  if (!isDeep(filter)) return "attributes";
  return checksOf(needs) === undefined ? "payload" : "terms";
}

/** Whether it takes an event's terms or payload to see that it does not match. */
function isDeep(filter: Filter | undefined): boolean {
  return filter !== undefined && costOf(filter) > 0;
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
        ? [IS_SKEWED, compileReceived({ filter, now }, parameters)]
        : [BY_PAGE_INDEX, compileKeys(filter, parameters)];
    const indexed = [index, ...passing, ...compileStretch(run, parameters), isBeyond];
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
  const { from, before } = spanOf(run);
  // `all` tells PostgreSQL which months to leave out, of each window, and of the run before it begins, and keeps the time from any index.
  // `offset 0` keeps the order and the filter from the planner, which might walk for them.
  const times = [
    ...["first_time", bindMoment(from, parameters)].map((moment) => `occurred_at >= all (array[${moment}])`),
    ...["end_time", bindMoment(before, parameters)].map((moment) => `occurred_at < all (array[${moment}])`),
  ];
  const candidates = `(select * from events.event${where(...times, indexed)} offset 0) as event`;
  return `select found.* from unnest(${Object.values(arrays).join(", ")}) as each (${Object.keys(arrays).join(", ")})${inBlocks.length > 0 ? ` ${JOIN_KEYS}` : ""} cross join lateral (${select(candidates)}) as found`;
}

/** The bounds of receive_time, as conditions that event_skewed_idx checks by itself. */
function compileReceived({ filter, now }: Question, parameters: Parameters): readonly string[] {
  const { from, before } = stretchOf(filter, now, "receive_time");
  return [
    `receive_time >= ${bindMoment(from, parameters)}`,
    `receive_time < ${bindMoment(before, parameters)}`,
  ];
}

const IN_WINDOW = "occurred_at >= first_time and occurred_at < end_time";

/** A query for what another, which says {@link IN_WINDOW}, has found in each of some windows. */
function inEach(run: Run, found: string, parameters: Parameters): string {
  const bounds = `${bindBounds(run, "from", parameters)}, ${bindBounds(run, "before", parameters)}`;
  return `select found.* from unnest(${bounds}) as each (first_time, end_time) cross join lateral (${found} offset 0) as found`;
}

function bindBounds(run: Run, bound: keyof Stretch, { bind }: Parameters): string {
  return bind(encodeTimestamptzs(run.map((each) => toMicros(each[bound]))), "timestamptz[]");
}

/** What an index is asked for in some windows, which have these kinds of blocks, or none. */
function compileIndexed(needs: Needs, kinds: readonly BlockKind[], parameters: Parameters): string {
  if ("partitions" in needs) return compileLogRange(needs, parameters);
  if (kinds.length === 0) return compileNeeds(needs, parameters);
  return compileNeeds(needsBeside(kinds, needs), parameters, IN_BLOCKS);
}

function spanOf(run: Run): Stretch {
  return {
    from: Math.min(...run.map(({ from }) => from)),
    before: Math.max(...run.map(({ before }) => before)),
  };
}

/** The time of some windows as conditions that event_page_idx serves. */
function compileStretch(run: Run, parameters: Parameters): readonly string[] {
  const { from, before } = spanOf(run);
  return [
    `occurred_at >= ${bindMoment(from, parameters)}`,
    `occurred_at < ${bindMoment(before, parameters)}`,
  ];
}

function bindMoment(millis: number, { bind }: Parameters): string {
  return bind(encodeTimestamptz(toMicros(millis)), "timestamptz");
}

/** Beyond PostgreSQL's range in either direction, in milliseconds. */
const NEVER = 1e16;

function toMicros(millis: number): bigint {
  return BigInt(Math.max(-NEVER, Math.min(millis, NEVER))) * 1_000n;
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
    if (run[0].way === "walk") return select(BY_PAGE_INDEX, ...compileStretch(run, parameters));
    if (run[0].way === "skewed")
      return select(...compileStretch(run, parameters), IS_SKEWED, ...compileReceived(all, parameters));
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

/** About how many events match, as a rule more: by their terms and their times alone. */
export function estimateEvents({ filter, now }: Question, statistics: StoreStatistics): number {
  const range = logRange(filter, statistics);
  if (range !== undefined) return range.events;
  return estimateRows(
    punctualPart(stretchOf(filter, now), filter, now),
    statistics,
    filter && termNeeds(filter),
  );
}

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
