import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { DAY_MICROS, HOUR_MICROS } from "#core/time-units.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { compileFilter } from "#postgres/filter/compile.ts";
import { timeRangeOf } from "../../time-range.ts";
import { estimateRows } from "../search/planner/estimates.ts";
import { type StoreStatistics } from "../search/planner/statistics.ts";
import { requiredValue } from "../search/planner/time-blocks.ts";
import { countedRows, type KINDS, MAX_TAIL, dailyRollups, hourlyRollups } from "./counts.ts";
import { type RollupFilter, rollupFilter } from "./filter.ts";

/** The maximum number of events read from hours that the range covers only in part. */
const MAX_PARTIAL_HOUR_EVENTS = 20_000;

/**
 * The maximum number of days and hours to read if each has a row per type or source, and counting the newest events
 * would also do.
 */
const MAX_UNITS = 40;
/** Up to this many events are just as fast to count directly. */
const MIN_EVENTS = 10_000;

/**
 * The filter to run on rollups, if they are worth using: the range must cover a whole hour and have many events.
 *
 * @param by The column to group the counts by, if any.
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
  // All events, or a single type or source, have only a few rollup rows per day.
  if (
    by === undefined &&
    (conditions.kind === "all" || requiredValue(conditions.rest, conditions.kind) !== undefined)
  )
    return conditions;
  return firstHour !== undefined && unitsBetween(firstHour, endHour) <= MAX_UNITS ? conditions : undefined;
}

/** The number of whole days in a range, plus the hours left over. */
function unitsBetween(firstHour: bigint, endHour: bigint): number {
  const [hours, days] = [
    hoursBetween(firstHour, endHour),
    hoursBetween(ceil(firstHour, DAY_MICROS), floorMicros(endHour, DAY_MICROS)) / 24,
  ];
  return days > 0 ? hours - 23 * days : hours;
}

/** The input of {@link matchedRollups}. */
export interface RollupQuery {
  readonly filter: RollupFilter;
  /** The rollups to read: the filter's kind, or any kind if the filter names neither type nor source. */
  readonly kind: keyof typeof KINDS;
  /** The columns to group by: names with SQL expressions over `hour`, `severity`, and `type` or `source`. */
  readonly by: Readonly<Record<string, string>>;
  /** Whether daily rollups are fine enough for `by`. */
  readonly isByDay?: boolean;
  readonly now: number;
}

/**
 * SQL: the start of a statement that counts matches from rollups. It defines `matched (…by, n)`, `accuracy (is_exact)`,
 * and `at_least (n)`, a lower bound that reads no events. The counts are exact unless:
 * - too many stored events are not rolled up yet;
 * - the query needs types or sources, and an hour in the range has untracked ones;
 * - a partly covered hour has too many events; or
 * - no worker has ever run on this database.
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
  // Lets the index find the rows.
  const value = requiredValue(rest, kind);
  const within = value === undefined ? "" : ` and ${kind} in (${parameters.bind(value, "text")}, '')`;
  const parts = Object.entries(by);
  return `${countedRows(range, rollups)},
edge (hour, value, severity) as materialized (${edges.length === 0 ? `select ${columns} from events.event where false` : edges.join(" union all ")}),
totals as materialized (
  select ${parts.map(([name, part]) => `${part} as ${name}, `).join("")}sum(n) filter (where ${matches}) as n,
    bool_or(${kind === "all" ? "false" : `${kind} = ''`}) as has_untracked
  from (select hour, value, severity, n from counted union all select hour, value, severity, 1 from edge) as one (hour, ${column}, severity, n)
  where ${kind === "all" ? matches : `(${matches} or ${kind} = '')${within}`}
  group by ${parts.length === 0 ? "()" : parts.map((_, index) => index + 1).join(", ")}
), matched as (
  select * from totals where n > 0
), at_least as (
  select sum(n) as n from (${rollups}) as one (kind, hour, ${column}, severity, n) where ${matches}${kind === "all" ? "" : ` and ${kind} <> ''${within}`}
), accuracy as (
  select offsets <= ${MAX_TAIL} and exists (select from events.rollup_era) and not exists (select from totals where has_untracked)
    and not exists (select from edge offset ${MAX_PARTIAL_HOUR_EVENTS}) as is_exact from lag
)`;
}

/** The whole hours in a range. If there are none, `firstHour` is not before `endHour`. */
export function wholeHours({ from, before }: TimeBounds): {
  readonly firstHour: bigint | undefined;
  readonly endHour: bigint | undefined;
} {
  return { firstHour: from && ceil(from, HOUR_MICROS), endHour: before && floorMicros(before, HOUR_MICROS) };
}

/** The whole days in a range; undefined if there are none. */
function wholeDays({
  from,
  before,
}: TimeBounds): { readonly firstDay: bigint | undefined; readonly endDay: bigint | undefined } | undefined {
  const firstDay = from && ceil(from, DAY_MICROS);
  const endDay = before && floorMicros(before, DAY_MICROS);
  const isNone = firstDay !== undefined && endDay !== undefined && firstDay >= endDay;
  return isNone ? undefined : { firstDay, endDay };
}

/** An upper bound on the hours that have events. Ingest rejects times further in the future. */
export function newestHour(now: number): bigint {
  return floorMicros(BigInt(now) * 1_000n, HOUR_MICROS) + DAY_MICROS;
}

/** The number of hours between two times; negative if the second is earlier. */
export function hoursBetween(firstHour: bigint, endHour: bigint): number {
  return Number((endHour - firstHour) / HOUR_MICROS);
}

function ceil(micros: bigint, unit: bigint): bigint {
  return floorMicros(micros + unit - 1n, unit);
}
