import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";

import { encodeTimestamptz } from "../db/binary-format.ts";
import { estimateRows } from "../search/planner/estimates.ts";
import { compileFilter } from "../filter/compile.ts";
import { type Parameters } from "../db/parameters.ts";
import { countedRows, type KINDS, MAX_TAIL, dailyRollups, hourlyRollups } from "./counts.ts";
import { type RollupFilter, rollupFilter } from "./filter.ts";
import { type SearchQuery } from "../search/planner/plan.ts";
import { type StoreStatistics } from "../search/planner/statistics.ts";
import { timeRangeOf } from "../search/planner/time-range.ts";
import { requiredValue } from "../search/planner/time-blocks.ts";

const HOUR = 3_600_000_000n;
const DAY = 24n * HOUR;
/** How many events of an hour that is asked about in part are read. */
const MAX_PARTIAL_HOUR_EVENTS = 20_000;

/** Days and hours, each of which has a sum of every type or source, that are read at most where counting the newest events would do, too. */
const MAX_UNITS = 40;
/** So few events are counted as soon. */
const MIN_EVENTS = 10_000;

/**
 * What to ask the sums for, where it is worth it: of an hour or more with many events.
 *
 * @param by whether the events are to be told apart by it.
 */
export function rollupFilterIfFaster(
  { filter, now }: SearchQuery,
  statistics: StoreStatistics,
  by?: "type" | "source",
): RollupFilter | undefined {
  const conditions = rollupFilter(filter, now);
  if (conditions === undefined || (by !== undefined && conditions.kind !== "all" && conditions.kind !== by))
    return undefined;
  const { firstHour, endHour = newestHour(now) } = wholeHours(conditions.bounds);
  if (firstHour !== undefined && firstHour >= endHour) return undefined;
  if (estimateRows(timeRangeOf(filter, now), statistics) <= MIN_EVENTS) return undefined;
  // All events, and those of one type or source, have some sums a day.
  if (
    by === undefined &&
    (conditions.kind === "all" || requiredValue(conditions.rest, conditions.kind) !== undefined)
  )
    return conditions;
  return firstHour !== undefined && unitsBetween(firstHour, endHour) <= MAX_UNITS ? conditions : undefined;
}

/** The whole days between two hours, and the hours beside them. */
function unitsBetween(firstHour: bigint, endHour: bigint): number {
  const [hours, days] = [
    hoursBetween(firstHour, endHour),
    hoursBetween(ceil(firstHour, DAY), floorMicros(endHour, DAY)) / 24,
  ];
  return days > 0 ? hours - 23 * days : hours;
}

/** What {@link matchedRollups} is asked for. */
export interface RollupQuery {
  readonly filter: RollupFilter;
  /** Which sums are read: those of `asked`, or where it asks about neither, those of a type or source all the same. */
  readonly kind: keyof typeof KINDS;
  /** What tells the sums apart in the answer: names with SQL of `hour`, `severity`, and `type` or `source`. */
  readonly by: Readonly<Record<string, string>>;
  /** Whether days are enough to tell them apart. */
  readonly isByDay?: boolean;
  readonly now: number;
}

/**
 * The beginning of a statement that has the events that match from the sums by hour: `with … matched (…by, n), told (is_exact)`;
 * and `at_least (n)`, as many as the sums alone know of, for which no event is read.
 * It is as exact as counting the events, or says that it cannot tell: behind a backlog of what is stored and not summed up; where
 * hours of the range have too many types or sources to keep them apart, and these are asked about; where an hour that is asked
 * about in part has too many events; and in a store to which no worker ever came.
 */
export function matchedRollups(
  { filter: conditions, kind, by, isByDay = false, now }: RollupQuery,
  parameters: Parameters,
): string {
  const { bounds, rest } = conditions;
  const { from, before } = bounds;
  const { firstHour, endHour } = wholeHours(bounds);
  const timestamp = (micros: bigint): string => parameters.bind(encodeTimestamptz(micros), "timestamptz");
  const first = (at?: bigint): string => (at === undefined ? "timestamptz '-infinity'" : timestamp(at));
  const end = (at?: bigint): string => (at === undefined ? "timestamptz 'infinity'" : timestamp(at));
  const range = { kinds: [kind], firstHour: first(firstHour), endHour: end(endHour) };
  const days = isByDay ? wholeDays(bounds) : undefined;
  const rollups = days
    ? dailyRollups(range, { first: first(days.firstDay), end: end(days.endDay) })
    : hourlyRollups(range);
  const [column, valueColumn] = kind === "all" ? ["value", "''"] : [kind, kind];
  const columns = `date_bin('1 hour', occurred_at, '2000-01-01Z') as hour, ${valueColumn}, severity`;
  const edges = [
    from === undefined || from === firstHour ? undefined : [timestamp(from), range.firstHour],
    before === undefined || before === endHour ? undefined : [range.endHour, timestamp(before)],
  ].flatMap((edge) =>
    edge === undefined
      ? []
      : [
          `(select ${columns} from events.event where occurred_at >= ${edge[0]!} and occurred_at < ${edge[1]!} limit ${MAX_PARTIAL_HOUR_EVENTS + 1})`,
        ],
  );
  const matches = rest === undefined ? "true" : compileFilter(rest, { now, parameters });
  // By which the index finds them.
  const value = requiredValue(rest, kind);
  const within = value === undefined ? "" : ` and ${kind} in (${parameters.bind(value, "text")}, '')`;
  const parts = Object.entries(by);
  return `${countedRows(range, rollups)},
edge (hour, value, severity) as materialized (${edges.length === 0 ? `select ${columns} from events.event where false` : edges.join(" union all ")}),
summed as materialized (
  select ${parts.map(([name, part]) => `${part} as ${name}, `).join("")}sum(n) filter (where ${matches}) as n,
    bool_or(${kind === "all" ? "false" : `${kind} = ''`}) as hidden
  from (select hour, value, severity, n from counted union all select hour, value, severity, 1 from edge) as one (hour, ${column}, severity, n)
  where ${kind === "all" ? matches : `(${matches} or ${kind} = '')${within}`}
  group by ${parts.length === 0 ? "()" : parts.map((_, index) => index + 1).join(", ")}
), matched as (
  select * from summed where n > 0
), at_least as (
  select sum(n) as n from (${rollups}) as one (kind, hour, ${column}, severity, n) where ${matches}${kind === "all" ? "" : ` and ${kind} <> ''${within}`}
), told as (
  select offsets <= ${MAX_TAIL} and exists (select from events.rollup_era) and not exists (select from summed where hidden)
    and not exists (select from edge offset ${MAX_PARTIAL_HOUR_EVENTS}) as is_exact from lag
)`;
}

/** The whole hours of a stretch of time; the first begins after its end where it has none. */
export function wholeHours({ from, before }: TimeBounds): {
  readonly firstHour: bigint | undefined;
  readonly endHour: bigint | undefined;
} {
  return { firstHour: from && ceil(from, HOUR), endHour: before && floorMicros(before, HOUR) };
}

/** The same of days; undefined where there is none. */
function wholeDays({
  from,
  before,
}: TimeBounds): { readonly firstDay: bigint | undefined; readonly endDay: bigint | undefined } | undefined {
  const [firstDay, endDay] = [from && ceil(from, DAY), before && floorMicros(before, DAY)];
  const isNone = firstDay !== undefined && endDay !== undefined && firstDay >= endDay;
  return isNone ? undefined : { firstDay, endDay };
}

/** The end of the hours that events are of, as far as their times are right: ingest takes none that lies further ahead. */
export function newestHour(now: number): bigint {
  return floorMicros(BigInt(now) * 1_000n, HOUR) + DAY;
}

/** How many hours lie between two; negative where the second is earlier. */
export function hoursBetween(firstHour: bigint, endHour: bigint): number {
  return Number((endHour - firstHour) / HOUR);
}

function ceil(micros: bigint, unit: bigint): bigint {
  return floorMicros(micros + unit - 1n, unit);
}
