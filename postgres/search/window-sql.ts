import { compileLogRange } from "./planner/log-range.ts";
import { type Parameters } from "../db/parameters.ts";
import { type Needs, SORTED, type Windows } from "./planner/plan.ts";
import { type Window } from "./planner/windows.ts";
import { areFewSifted, compileSieve, isSifted, type Sieve } from "./planner/prefilter.ts";
import { bindBounds, bindStretch, isWithin, occursWithin, spanOf } from "./planner/time-range.ts";
import { compileNeeds } from "./planner/term-needs.ts";
import { bindBlocks, IN_BLOCKS, JOIN_KEYS, needsBeside, wholeDays } from "./planner/time-blocks.ts";

/** Windows that follow each other and are gone through in the same way. */
export type Run = [Window, ...Window[]];

/** The runs of some windows, in their order. */
export function runsOf(windows: readonly Window[]): readonly Run[] {
  const runs: Run[] = [];
  for (const window of windows) {
    const last = runs.at(-1);
    if (last?.[0].way === window.way && areSifted(last) === areSifted([window])) last.push(window);
    else runs.push([window]);
  }
  return runs;
}

/** Whether the windows of a run may be gone through by a sieve. */
export function areSifted([{ sifted }]: Run): boolean {
  return sifted !== undefined;
}

/** A query with the sieves before it that its windows need. */
export function withSieves(query: string, { windows, sieves }: Windows, parameters: Parameters): string {
  const sifted = windows.filter((window) => areSifted([window]));
  if (sifted.length === 0) return query;
  return `with ${sieves.map((sieve) => compileSieve(sieve, spanOf(sifted), parameters)).join(", ")} ${query}`;
}

const WINDOW = ["first_time", "end_time"] as const;
const DAYS = ["first_day", "end_day"] as const;

/** SQL for a query of {@link inEach}: whether an event is of the window, as a condition that event_page_idx serves. */
export const IN_WINDOW: string = isWithin("occurred_at", WINDOW);

/** The queries for what is found in one window. */
export interface Finding {
  /** By its own way. It may say {@link IN_WINDOW}, and `are_many`: whether the window has more candidates than are sorted. */
  readonly own: string;
  /** Among the few events that a sieve has let through, which are given as an item of FROM. */
  readonly among: (candidates: string) => string;
}

/**
 * A query for what is found in each of some windows, one after another. They are values, so that one plan serves any number of them, and those that it
 * never comes to cost nothing.
 */
export function inEach(run: Run, finding: Finding, sieves: readonly Sieve[], parameters: Parameters): string {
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
    ...(areSifted(run) && {
      first_day: bindBounds(run.map(wholeDays), "from", parameters),
      end_day: bindBounds(run.map(wholeDays), "before", parameters),
      most_sifted: bind(
        run.map(({ sifted }) => sifted),
        "int8[]",
      ),
    }),
  };
  const each = `unnest(${Object.values(arrays).join(", ")}) as each (${Object.keys(arrays).join(", ")})`;
  const found = areSifted(run)
    ? sift(run, finding, sieves, parameters)
    : `cross join lateral (select * from (${finding.own}) as own offset 0) as found`;
  return `select found.* from ${each}${inBlocks.length > 0 ? ` ${JOIN_KEYS}` : ""} ${found}`;
}

/** Joins what is found in a window: by the first sieve that lets few events of its days through, and where there is none by its own way. */
function sift(run: Run, { own, among }: Finding, sieves: readonly Sieve[], parameters: Parameters): string {
  // Of the window, and of the run before it begins: the months that PostgreSQL is to leave out.
  const ofRun = occursWithin(bindStretch(wholeDays(spanOf(run)), parameters));
  const [choices, ways] = [["else 0"], [own]];
  for (const sieve of sieves) {
    const passes = `${ofRun} and ${isSifted(sieve, DAYS)}`;
    const areFew = areFewSifted(sieve, `${occursWithin(DAYS)} and ${passes}`, "most_sifted");
    choices.splice(-1, 0, `when ${areFew} then ${ways.length}`);
    ways.push(among(eventsWhere(`${occursWithin(WINDOW)} and ${passes}`)));
  }
  const chosen = ways.map((way, index) => `select * from (${way}) as way where choice = ${index}`);
  // `offset 0` has the choice made once, and a way not begun that was not chosen.
  return `cross join lateral (select case ${choices.join(" ")} end as choice offset 0) as chosen cross join lateral (${chosen.join(" union all ")} offset 0) as found`;
}

/** An item of FROM for a query of {@link inEach}: the events of the window that an index gives. */
export function candidatesOf(run: Run, needs: Needs, parameters: Parameters): string {
  const indexed = compileIndexed(run, needs, parameters);
  const ofRun = occursWithin(bindStretch(spanOf(run), parameters));
  return eventsWhere(`${occursWithin(WINDOW)} and ${ofRun} and ${indexed}`);
}

/** `offset 0` keeps the order and the filter from the planner, which might walk for them. */
function eventsWhere(condition: string): string {
  return `(select * from events.event where ${condition} offset 0) as event`;
}

function compileIndexed(run: Run, needs: Needs, parameters: Parameters): string {
  if ("partitions" in needs) return compileLogRange(needs, parameters);
  const kinds = run.flatMap((each) => (each.way === "blocks" ? each.blocks : []));
  if (kinds.length === 0) return compileNeeds(needs, parameters);
  return compileNeeds(needsBeside(kinds, needs), parameters, IN_BLOCKS);
}
