import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { bindBounds, bindRange, isWithin, occursWithin, spanOf } from "../../time-range.ts";
import { compileLogRange } from "./planner/log-range.ts";
import { type IndexLookup, MAX_SORTED, type SearchPlan } from "./planner/plan.ts";
import {
  isPrefilterSelective,
  compilePrefilter,
  passesPrefilter,
  type Prefilter,
} from "./planner/prefilter.ts";
import { compileTermLookup } from "./planner/required-terms.ts";
import { bindBlocks, IN_BLOCKS, JOIN_KEYS, withoutShardTerm, wholeDays } from "./planner/time-blocks.ts";
import { type Window } from "./planner/windows.ts";

/** Consecutive windows that use the same scan. */
export type Run = [Window, ...Window[]];

/** Groups windows into runs, keeping their order. */
export function runsOf(windows: readonly Window[]): readonly Run[] {
  const runs: Run[] = [];
  for (const window of windows) {
    const last = runs.at(-1);
    if (last?.[0].scan === window.scan && isPrefiltered(last) === isPrefiltered([window])) last.push(window);
    else runs.push([window]);
  }
  return runs;
}

/** Whether a run's windows may use a prefilter. */
export function isPrefiltered([{ prefilterLimit }]: Run): boolean {
  return prefilterLimit !== undefined;
}

/** Prepends the prefilter CTEs that the plan's windows need. */
export function withPrefilters(
  query: string,
  { windows, prefilters }: SearchPlan,
  parameters: Parameters,
): string {
  const prefiltered = windows.filter((window) => isPrefiltered([window]));
  if (prefiltered.length === 0) return query;
  return `with ${prefilters.map((prefilter) => compilePrefilter(prefilter, spanOf(prefiltered), parameters)).join(", ")} ${query}`;
}

const WINDOW = ["first_time", "end_time"] as const;
const DAYS = ["first_day", "end_day"] as const;

/**
 * SQL for use in {@link forEachWindow}: whether an event is in the current window, in a form that event_page_idx
 * serves.
 */
export const IN_WINDOW: string = isWithin("occurred_at", WINDOW);

/** The queries that find one window's matches. */
export interface WindowQueries {
  /** The window's own scan. It may use {@link IN_WINDOW} and `are_many`, which is true above MAX_SORTED candidates. */
  readonly scan: string;
  /** Selects from the few events that passed a prefilter, given as a FROM item. */
  readonly fromCandidates: (candidates: string) => string;
}

/**
 * SQL: the matches of each window of a run, in turn. The windows are array parameters, so one plan serves any number of
 * them, and windows that are never reached cost nothing.
 */
export function forEachWindow(
  run: Run,
  queries: WindowQueries,
  prefilters: readonly Prefilter[],
  parameters: Parameters,
): string {
  const { bind } = parameters;
  const inBlocks = run.filter((each) => each.scan === "blocks");
  const arrays = {
    first_time: bindBounds(run, "from", parameters),
    end_time: bindBounds(run, "before", parameters),
    are_many: bind(
      run.map(({ candidates }) => candidates > MAX_SORTED),
      "bool[]",
    ),
    ...(inBlocks.length > 0 && bindBlocks(inBlocks, parameters)),
    ...(isPrefiltered(run) && {
      first_day: bindBounds(run.map(wholeDays), "from", parameters),
      end_day: bindBounds(run.map(wholeDays), "before", parameters),
      prefilter_limit: bind(
        run.map(({ prefilterLimit }) => prefilterLimit),
        "int8[]",
      ),
    }),
  };
  const each = `unnest(${Object.values(arrays).join(", ")}) as each (${Object.keys(arrays).join(", ")})`;
  const found = isPrefiltered(run)
    ? joinPrefiltered(run, queries, prefilters, parameters)
    : `cross join lateral (select * from (${queries.scan}) as scanned offset 0) as found`;
  return `select found.* from ${each}${inBlocks.length > 0 ? ` ${JOIN_KEYS}` : ""} ${found}`;
}

/**
 * Joins a window's matches, using the first prefilter that passes few enough events from its days, or else its own
 * scan.
 */
function joinPrefiltered(
  run: Run,
  { scan, fromCandidates }: WindowQueries,
  prefilters: readonly Prefilter[],
  parameters: Parameters,
): string {
  // The run's bounds prune table partitions at executor start; the window's bounds prune further.
  const inRun = occursWithin(bindRange(wholeDays(spanOf(run)), parameters));
  const [choices, branches] = [["else 0"], [scan]];
  for (const prefilter of prefilters) {
    const passes = `${inRun} and ${passesPrefilter(prefilter, DAYS)}`;
    const isSelective = isPrefilterSelective(
      prefilter,
      `${occursWithin(DAYS)} and ${passes}`,
      "prefilter_limit",
    );
    choices.splice(-1, 0, `when ${isSelective} then ${branches.length}`);
    branches.push(fromCandidates(eventsWhere(`${occursWithin(WINDOW)} and ${passes}`)));
  }
  const chosen = branches.map(
    (branch, index) => `select * from (${branch}) as branch where choice = ${index}`,
  );
  // `offset 0` makes PostgreSQL choose once and skip the other branches.
  return `cross join lateral (select case ${choices.join(" ")} end as choice offset 0) as chosen cross join lateral (${chosen.join(" union all ")} offset 0) as found`;
}

/** A FROM item for use in {@link forEachWindow}: the current window's candidates from an index. */
export function candidatesOf(run: Run, lookup: IndexLookup, parameters: Parameters): string {
  const indexed = compileIndexed(run, lookup, parameters);
  const inRun = occursWithin(bindRange(spanOf(run), parameters));
  return eventsWhere(`${occursWithin(WINDOW)} and ${inRun} and ${indexed}`);
}

/** `offset 0` hides the outer order and filter from PostgreSQL, which might otherwise choose an ordered scan. */
function eventsWhere(condition: string): string {
  return `(select * from events.event where ${condition} offset 0) as event`;
}

function compileIndexed(run: Run, lookup: IndexLookup, parameters: Parameters): string {
  if ("partitions" in lookup) return compileLogRange(lookup, parameters);
  const kinds = run.flatMap((each) => (each.scan === "blocks" ? each.blocks : []));
  if (kinds.length === 0) return compileTermLookup(lookup, parameters);
  return compileTermLookup(withoutShardTerm(kinds, lookup), parameters, IN_BLOCKS);
}
