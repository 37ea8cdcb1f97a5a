import { conjunctsOf, joinFilters } from "#core/filter/conjuncts.ts";
import { createEvaluator, type Evaluator } from "#core/filter/evaluate.ts";
import { isRestricted } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Facet, type FacetRequest, type SearchQuery } from "#core/store/search.ts";
import { type FieldSet } from "#core/store/summaries.ts";
import { type Database } from "#postgres/db/pool.ts";

import { createGroupFilter, type GroupFilter } from "../../../../row-groups/filter.ts";
import { partsOfFilter } from "../../../../row-groups/matches/matches.ts";
import { withTimeForReceiveTime } from "../../../../row-groups/matches/receive-times.ts";
import { timeRangeOf } from "../../../../time-range.ts";
import { estimateRows } from "../../planner/estimates.ts";
import { storeStatistics } from "../../planner/statistics.ts";
import { FacetCounter } from "./facet.ts";
import { summarizeGroups, type Summary } from "./summarize.ts";

// Each facet ignores the conditions on its own field, so the facets of one search count up to a few sets of events. One pass
// serves them all: it finds the matches of the conditions that the sets share, and each set then tests its others. For
// `type = a tags:b heron`, the pass tests `heron`, the type's set tests `tags:b`, and the source's set tests both.

/** The input of `facetEvents`. */
export interface FacetQuery extends SearchQuery, FacetRequest {
  /** Up to this many matches are all counted, in whichever way. */
  readonly candidates: number;
  /** A facet that does not count all matches counts this many of the newest, or more. At most `candidates`. */
  readonly sample: number;
}

/** A facet from row groups. */
export interface GroupFacet {
  readonly facet: Facet;
  /** Whether its set has more matches than `candidates`. */
  readonly areMany: boolean;
}

interface CountedSet {
  /** The set's own conditions, for rows and for events. */
  readonly matcher: GroupFilter;
  readonly evaluate: Evaluator;
  readonly counters: readonly FacetCounter[];
  matches: number;
}

/**
 * Counts the facets of some sets. It leaves out the facets that the row groups cannot serve, and those of a restricted
 * reader that have more matches than `candidates`. It samples only a field with too many distinct values.
 *
 * @throws QueryTimeoutError as {@link summarizeGroups} does.
 */
export async function facetsInGroups(
  db: Database,
  fieldSets: readonly FieldSet[],
  query: FacetQuery,
  signal: AbortSignal | undefined,
): Promise<readonly GroupFacet[]> {
  const { now, candidates, sample } = query;
  if (fieldSets.some(({ filter }) => partsOfFilter({ filter, now }) === undefined)) return [];
  const conditionsBySet = fieldSets.map(({ filter }) => (filter === undefined ? [] : conjunctsOf(filter)));
  const isShared = (condition: Filter): boolean => conditionsBySet.every((each) => each.includes(condition));
  const shared = joinFilters("and", conditionsBySet[0]!.filter(isShared));
  const range = timeRangeOf(withTimeForReceiveTime(shared), now);
  const rangeEvents = estimateRows(range, await storeStatistics(db));
  const sets = fieldSets.map(({ fields }, index): CountedSet => {
    const ownConditions = conditionsBySet[index]!.filter((each) => !isShared(each));
    const own = joinFilters("and", ownConditions);
    const counters = fields.map((field) => new FacetCounter(field, { rangeEvents, sample }));
    return { matcher: createGroupFilter(own, now)!, evaluate: createEvaluator(own), counters, matches: 0 };
  });

  // Whether row groups are used depends on everyone's events, so a restricted reader must get the same sample as without them.
  const hidesEvents = isRestricted(query.filter);
  const isLeftOut = (set: CountedSet): boolean => hidesEvents && set.matches > candidates;
  const countingIn = (set: CountedSet): readonly FacetCounter[] =>
    isLeftOut(set) ? [] : set.counters.filter(({ state }) => state === "counting");
  const isDone = (set: CountedSet): boolean =>
    isLeftOut(set) || (set.matches > candidates && set.counters.every((each) => each.isDone(set.matches)));
  const summary: Summary = {
    parts: sets.flatMap(({ matcher }) => matcher.parts),
    alsoWanted: () => ({ parts: sets.flatMap(countingIn).map(({ field }) => field), times: "none" }),
    addRows(group, sharedRows) {
      for (const set of sets.filter((each) => !isDone(each))) {
        const rows = set.matcher.match(group, sharedRows);
        for (const counter of countingIn(set)) counter.addRows(group, rows);
        set.matches += rows.length;
      }
    },
    addEvent(event) {
      for (const set of sets.filter(({ evaluate }) => evaluate(event, now))) {
        for (const counter of countingIn(set)) counter.addEvent(event);
        set.matches += 1;
      }
    },
    isDone: () => sets.every(isDone),
  };
  if (!(await summarizeGroups(db, { filter: shared, now }, summary, signal))) return [];

  const facets: GroupFacet[] = [];
  for (const { counters, matches } of sets.filter((set) => !isLeftOut(set))) {
    for (const counter of counters.filter(({ state }) => state !== "unstored"))
      facets.push({
        facet: await counter.toFacet(matches, query.values, signal),
        areMany: matches > candidates,
      });
  }
  return facets;
}
