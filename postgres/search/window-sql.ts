import { compileLogRange } from "./planner/log-range.ts";
import { type Parameters } from "../db/parameters.ts";
import { type IndexLookup, MAX_SORTED, type SearchPlan } from "./planner/plan.ts";
import { type Window } from "./planner/windows.ts";
import {
  isPrefilterSelective,
  compilePrefilter,
  passesPrefilter,
  type Prefilter,
} from "./planner/prefilter.ts";
import { bindBounds, bindRange, isWithin, occursWithin, spanOf } from "./planner/time-range.ts";
import { compileTermLookup } from "./planner/required-terms.ts";
import { bindBlocks, IN_BLOCKS, JOIN_KEYS, withoutShardTerm, wholeDays } from "./planner/time-blocks.ts";

/** Windows that follow each other and are gone through in the same way. */
export type Run = [Window, ...Window[]];

/** The runs of some windows, in their order. */
export function runsOf(windows: readonly Window[]): readonly Run[] {
  const runs: Run[] = [];
  for (const window of windows) {
    const last = runs.at(-1);
    if (last?.[0].scan === window.scan && isPrefiltered(last) === isPrefiltered([window])) last.push(window);
    else runs.push([window]);
  }
  return runs;
}

/** Whether the windows of a run may be gone through by a sieve. */
export function isPrefiltered([{ prefilterLimit: sifted }]: Run): boolean {
  return sifted !== undefined;
}

/** A query with the sieves before it that its windows need. */
export function withPrefilters(
  query: string,
  { windows, prefilters }: SearchPlan,
  parameters: Parameters,
): string {
  const sifted = windows.filter((window) => isPrefiltered([window]));
  if (sifted.length === 0) return query;
  return `with ${prefilters.map((prefilter) => compilePrefilter(prefilter, spanOf(sifted), parameters)).join(", ")} ${query}`;
}

const WINDOW = ["first_time", "end_time"] as const;
const DAYS = ["first_day", "end_day"] as const;

/** SQL for a query of {@link forEachWindow}: whether an event is of the window, as a condition that event_page_idx serves. */
export const IN_WINDOW: string = isWithin("occurred_at", WINDOW);

/** The queries for what is found in one window. */
export interface WindowQueries {
  /** By its own way. It may say {@link IN_WINDOW}, and `are_many`: whether the window has more candidates than are sorted. */
  readonly scan: string;
  /** Among the few events that a sieve has let through, which are given as an item of FROM. */
  readonly fromCandidates: (candidates: string) => string;
}

/**
 * A query for what is found in each of some windows, one after another. They are values, so that one plan serves any number of them, and those that it
 * never comes to cost nothing.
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
      most_sifted: bind(
        run.map(({ prefilterLimit: sifted }) => sifted),
        "int8[]",
      ),
    }),
  };
  const each = `unnest(${Object.values(arrays).join(", ")}) as each (${Object.keys(arrays).join(", ")})`;
  const found = isPrefiltered(run)
    ? joinPrefiltered(run, queries, prefilters, parameters)
    : `cross join lateral (select * from (${queries.scan}) as own offset 0) as found`;
  return `select found.* from ${each}${inBlocks.length > 0 ? ` ${JOIN_KEYS}` : ""} ${found}`;
}

/** Joins what is found in a window: by the first sieve that lets few events of its days through, and where there is none by its own way. */
function joinPrefiltered(
  run: Run,
  { scan, fromCandidates }: WindowQueries,
  prefilters: readonly Prefilter[],
  parameters: Parameters,
): string {
  // Of the window, and of the run before it begins: the months that PostgreSQL is to leave out.
  const inRun = occursWithin(bindRange(wholeDays(spanOf(run)), parameters));
  const [choices, branches] = [["else 0"], [scan]];
  for (const prefilter of prefilters) {
    const passes = `${inRun} and ${passesPrefilter(prefilter, DAYS)}`;
    const isSelective = isPrefilterSelective(prefilter, `${occursWithin(DAYS)} and ${passes}`, "most_sifted");
    choices.splice(-1, 0, `when ${isSelective} then ${branches.length}`);
    branches.push(fromCandidates(eventsWhere(`${occursWithin(WINDOW)} and ${passes}`)));
  }
  const chosen = branches.map((branch, index) => `select * from (${branch}) as way where choice = ${index}`);
  // `offset 0` has the choice made once, and a way not begun that was not chosen.
  return `cross join lateral (select case ${choices.join(" ")} end as choice offset 0) as chosen cross join lateral (${chosen.join(" union all ")} offset 0) as found`;
}

/** An item of FROM for a query of {@link forEachWindow}: the events of the window that an index gives. */
export function candidatesOf(run: Run, lookup: IndexLookup, parameters: Parameters): string {
  const indexed = compileIndexed(run, lookup, parameters);
  const inRun = occursWithin(bindRange(spanOf(run), parameters));
  return eventsWhere(`${occursWithin(WINDOW)} and ${inRun} and ${indexed}`);
}

/** `offset 0` keeps the order and the filter from the planner, which might walk for them. */
function eventsWhere(condition: string): string {
  return `(select * from events.event where ${condition} offset 0) as event`;
}

function compileIndexed(run: Run, lookup: IndexLookup, parameters: Parameters): string {
  if ("partitions" in lookup) return compileLogRange(lookup, parameters);
  const kinds = run.flatMap((each) => (each.scan === "blocks" ? each.blocks : []));
  if (kinds.length === 0) return compileTermLookup(lookup, parameters);
  return compileTermLookup(withoutShardTerm(kinds, lookup), parameters, IN_BLOCKS);
}
