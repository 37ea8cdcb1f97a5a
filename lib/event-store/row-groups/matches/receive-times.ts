import { type Comparison, conditionsOf, type Filter } from "#core/filter/tree.ts";

// Row groups do not store `receive_time`, but nearly every event is on the same side of a bound by both of its times. So the
// columns test `time` instead, and the events for which that differs are scanned. For `receive_time < 12:00`:
//
//   time    receive_time
//   09:00   09:00          the same: the columns count it
//   13:00   13:00          the same: the columns leave it out
//   11:59   12:00          differs: it was received after the bound
//   09:00   13:00          differs: it was received after the bound
//   13:00   09:00          differs: it was received before the bound

/** Each comparison adds to the search for the events that differ. A filter with more is left to a scan. */
const MAX_COMPARISONS = 4;

/** The filter for the columns. It agrees with `filter` except at a listing's `times`. */
export function withTimeForReceiveTime(filter: Filter | undefined): Filter | undefined {
  if (filter === undefined || comparisonsOf(filter).length > MAX_COMPARISONS) return filter;
  return replaceComparisons(filter);
}

/** The filter with `time` in every comparison of `receive_time`. */
export function replaceComparisons(filter: Filter): Filter {
  if (filter.kind === "and" || filter.kind === "or")
    return { ...filter, of: filter.of.map(replaceComparisons) };
  if (filter.kind === "not") return { ...filter, of: replaceComparisons(filter.of) };
  return comparesReceiveTime(filter)
    ? ({ ...filter, field: { kind: "time", name: "time" } } as Filter)
    : filter;
}

/** A filter's comparisons of `receive_time`. */
export function comparisonsOf(filter: Filter): readonly Comparison[] {
  return conditionsOf(filter).filter(comparesReceiveTime);
}

function comparesReceiveTime(filter: Filter): filter is Comparison {
  return filter.kind === "compare" && filter.field.kind === "time" && filter.field.name === "receive_time";
}
