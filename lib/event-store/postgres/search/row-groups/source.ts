import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Budget } from "#runtime/budget.ts";

import { type GroupSource } from "../../../row-groups/listing.ts";
import { spanOf, type TimeRange, withinRange } from "../../../time-range.ts";
import { withCandidateTimes } from "../planner/candidate-times.ts";
import { exportEvents } from "../search.ts";
import { selectDifferingTimes } from "./differing-times.ts";
import { listGroups } from "./list.ts";
import { readTemporaryParts, type TemporaryGroup } from "./temporary-groups.ts";

/** With more ungrouped offsets than this, listing them takes too long. */
const MAX_LISTED_OFFSETS = 65_536;

/** Options for {@link createGroupSource}. */
export interface SourceOptions {
  /** With more offsets waiting for the workers, everything is scanned. Default: as many as can be listed. */
  readonly maxUngrouped?: number;
  /** The budget of each step of a scan. */
  readonly budget?: Budget | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Reads the row groups and the events of a query that has its visibility in its filter. */
export function createGroupSource(
  db: Database,
  query: SearchQuery,
  { maxUngrouped = MAX_LISTED_OFFSETS, budget, signal }: SourceOptions = {},
): GroupSource {
  return {
    db,
    list: (range) =>
      listGroups(
        db,
        { range, maxUngrouped, selectTimes: (parameters) => selectDifferingTimes(query, range, parameters) },
        signal,
      ),
    readTemporary: (groups, parts) =>
      readTemporaryParts(db, groups as readonly TemporaryGroup[], parts, signal),
    scan(ranges) {
      const filter = withinRanges(query.filter, ranges);
      return exportEvents(
        db,
        { filter, now: query.now, order: "time desc", after: undefined },
        budget,
        signal,
      );
    },
  };
}

/** Narrows a filter to some ranges, in a way that only this store's searches understand. */
function withinRanges(filter: Filter | undefined, ranges: readonly TimeRange[]): Filter | undefined {
  const narrowed = withinRange(filter, spanOf(ranges));
  if (ranges.length === 1) return narrowed;
  // A search reads only the candidate times of the first condition that has any, so they go on the very first.
  const firstCondition = conjunctsOf(narrowed!)[0]!;
  return withCandidateTimes(narrowed!, firstCondition, { ranges, events: ranges.length, rest: undefined });
}
