import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { type Filter } from "#core/filter/tree.ts";

import { type TimeRange } from "../../../time-range.ts";

// No index finds part of a subject, but row groups tell at which times such events occurred (../row-groups/subjects.ts).
// Those times are attached to the condition, so a facet that leaves out the condition leaves them out too.

/** When the events that match a condition occurred, within one query's time range. */
export interface CandidateTimes {
  /** Disjoint, and in the query's order. Each match is in one of them, or in `rest`. */
  readonly ranges: readonly TimeRange[];
  /** The estimated number of events in `ranges`. */
  readonly events: number;
  /** The end of the query's range about which nothing is known, if there is one. */
  readonly rest: TimeRange | undefined;
}

type Narrowed = Filter & { readonly candidateTimes?: CandidateTimes };

/** The same filter, with times attached to one of its top-level conditions. */
export function withCandidateTimes(filter: Filter, condition: Filter, times: CandidateTimes): Filter {
  const narrowed: Narrowed = { ...condition, candidateTimes: times };
  if (filter.kind !== "and") return narrowed;
  return { ...filter, of: filter.of.map((each) => (each === condition ? narrowed : each)) };
}

/** The times that {@link withCandidateTimes} attached, if the filter still has that condition. */
export function candidateTimesOf(filter: Filter | undefined): CandidateTimes | undefined {
  const conditions: readonly Narrowed[] = filter ? conjunctsOf(filter) : [];
  return conditions.find(({ candidateTimes }) => candidateTimes !== undefined)?.candidateTimes;
}
