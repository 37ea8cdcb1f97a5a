import { conjunctsOf, joinFilters } from "#core/filter/conjuncts.ts";
import { costOf } from "#core/filter/cost.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { compileFilter } from "#postgres/filter/compile.ts";

import { pendingRows, pendingSegments } from "../../../log/segments.ts";
import { bindRange, type TimeRange } from "../../planner/time-range.ts";
import { areGroupsWithin, groupsWithin } from "../read.ts";

/** A row group, and the range of its events' times. */
export interface ListedGroup extends TimeRange {
  readonly id: string;
  readonly events: number;
}

/** A range of time that cuts through no day, and where its events were at one moment. */
export interface Days extends TimeRange {
  /** Newest first. */
  readonly groups: readonly ListedGroup[];
  /** The times of the ungrouped events that may match, in milliseconds since 1970. */
  readonly ungrouped: readonly number[];
}

/** A statement lists this many groups, and the others of the day that it has reached. */
const LISTED_GROUPS = 2_000;
/** With more ungrouped offsets than this, listing their times takes too long. */
const MAX_UNGROUPED_OFFSETS = 65_536;
/** Days are taken together up to this many events, so that their columns are still cached when they are read again. */
const EVENTS_TOGETHER = 262_144;
const DAY_MS = 86_400_000;

/** The number of a time's UTC day. */
export function dayNumberOf(millis: number): number {
  return Math.floor(millis / DAY_MS);
}

/** Lists the newest days of a range, newest first and without gaps. Undefined if grouping lags too far behind. */
export async function listDays(
  db: Database,
  { filter, now }: SearchQuery,
  range: TimeRange,
  signal: AbortSignal | undefined,
): Promise<readonly Days[] | undefined> {
  const parameters = createParameters();
  const [first, end] = bindRange(range, parameters);
  const cheap = joinFilters("and", filter ? conjunctsOf(filter).filter((each) => costOf(each) === 0) : []);
  const mayMatch = cheap ? compileFilter(cheap, { parameters, now }) : "true";
  // The last condition always holds, but fails if the events have moved to OpenSearch, which leaves the groups stale.
  const text = `
with ${pendingSegments("grouped_offset")}, edge as materialized (
  select greatest(${first}, (select day from ${groupsWithin(first, end)} order by day desc offset ${LISTED_GROUPS} limit 1)) as start
)
select case when start > ${first} then ${millisSql("start")} end as start, (
  select json_agg(listed) from (
    select id, events, ${millisSql("first_time")} as "from", ${millisSql("last_time")} + 1 as before from ${groupsWithin("start", end)}
  ) as listed
) as groups, (
  select json_agg(${millisSql("occurred_at")})
  from ${pendingRows(`occurred_at, ${mayMatch} as may_match`, "select * from segment", { first: "start", end })} where may_match
) as ungrouped
from edge where ${areGroupsWithin(String(MAX_UNGROUPED_OFFSETS))} and not exists (select from events.event where occurred_at = 'infinity')`;
  const [row] = await read<Row>(db, parameters.statement(text), signal);
  if (row === undefined) return undefined;
  const groups = (row.groups ?? []).toSorted((a, b) => b.before - a.before);
  return split({
    from: row.start ?? range.from,
    before: range.before,
    groups,
    ungrouped: row.ungrouped ?? [],
  });
}

/** An empty list is null, and so is `start` if the whole range was listed. */
interface Row {
  readonly start: number | null;
  readonly groups: readonly ListedGroup[] | null;
  readonly ungrouped: readonly number[] | null;
}

function split(all: Days): readonly Days[] {
  const parts: Days[] = [];
  let [before, groups, events] = [all.before, [] as ListedGroup[], 0];
  const endAt = (from: number): void => {
    const ungrouped = all.ungrouped.filter((time) => time >= from && time < before);
    parts.push({ from, before, groups, ungrouped });
    [before, groups, events] = [from, [], 0];
  };
  for (const [day, ofDay] of Map.groupBy(all.groups, ({ from }) => dayNumberOf(from))) {
    const added = ofDay.reduce((sum, group) => sum + group.events, 0);
    if (events > 0 && events + added > EVENTS_TOGETHER) endAt((day + 1) * DAY_MS);
    for (const group of ofDay) groups.push(group);
    events += added;
  }
  endAt(all.from);
  return parts;
}
