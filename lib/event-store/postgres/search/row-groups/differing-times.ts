import { conjunctsOf, joinFilters } from "#core/filter/conjuncts.ts";
import { costOf } from "#core/filter/cost.ts";
import { microsOf } from "#core/filter/time-bounds.ts";
import { type Filter, type TimeValue } from "#core/filter/tree.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";
import { compileFilter } from "#postgres/filter/compile.ts";

import { comparisonsOf, replaceComparisons } from "../../../row-groups/matches/receive-times.ts";
import { bindRange, intersect, isWithin, millisOf, type TimeRange } from "../../../time-range.ts";
import { PAGE_INDEX_PREDICATE } from "../planner/page-index.ts";
import { IS_SKEWED, MAX_SKEW } from "../planner/skew.ts";

// An event whose two times are on different sides of a bound is within a minute of that bound, or in the index of skewed events.

/**
 * SQL: selects the times, in milliseconds since 1970, of the events in a range for which `withTimeForReceiveTime` may
 * give another result than the filter. Undefined if the filter does not compare `receive_time`.
 */
export function selectDifferingTimes(
  { filter, now }: SearchQuery,
  range: TimeRange,
  parameters: Parameters,
): string | undefined {
  if (filter === undefined || comparisonsOf(filter).length === 0) return undefined;
  const compile = (each: Filter): string => `(${compileFilter(each, { parameters, now })})`;
  const occurred = (within: TimeRange): string =>
    isWithin("occurred_at", bindRange(intersect(range, within), parameters));
  const received = (within: TimeRange): string => isWithin("receive_time", bindRange(within, parameters));
  const cheapConditions = conjunctsOf(filter).filter(
    (each) => costOf(each) === 0 && comparisonsOf(each).length === 0,
  );
  const cheapFilter = joinFilters("and", cheapConditions);
  // With `is true`, PostgreSQL uses these conditions only to filter rows, and cannot choose another index for them.
  const mayMatch = cheapFilter ? `${compile(cheapFilter)} is true` : "true";

  const selects = comparisonsOf(filter).flatMap((comparison) => {
    const differs = `${compile(comparison)} <> ${compile(replaceComparisons(comparison))}`;
    // The bound lies within this millisecond.
    const bound = millisOf(microsOf(comparison.value as TimeValue, now));
    const near = { from: bound - MAX_SKEW, before: bound + 1 + MAX_SKEW };
    const nearBound = [PAGE_INDEX_PREDICATE, occurred(near)];
    const receivedMuchLater = [
      IS_SKEWED,
      occurred({ from: -Infinity, before: near.from }),
      received({ from: bound, before: Infinity }),
    ];
    const receivedMuchEarlier = [
      IS_SKEWED,
      occurred({ from: near.before, before: Infinity }),
      received({ from: -Infinity, before: bound + 1 }),
    ];
    return [nearBound, receivedMuchLater, receivedMuchEarlier].map(
      (indexed) =>
        `select ${millisSql("occurred_at")} from events.event where ${[...indexed, differs, mayMatch].join(" and ")}`,
    );
  });
  return selects.join(" union all ");
}
