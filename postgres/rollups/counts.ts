import { pendingSegments, pendingRows } from "../log/segments.ts";

/** How many stored offsets that are not in the sums yet a read adds by itself: a tenth of a second's work. */
export const MAX_TAIL = 100_000;

/** What the sums are of, as events.rollup.kind has it: of all events, of each type, of each source. */
export const KINDS = { all: 0, type: 1, source: 2 } as const;

/** What is counted: SQL expressions of the type timestamptz, such as `$1::timestamptz`. */
export interface CountedRange {
  readonly kinds: readonly (keyof typeof KINDS)[];
  /** The first whole hour, from which on the sums are read. */
  readonly firstHour: string;
  /** The end of the last whole hour. */
  readonly endHour: string;
}

/** A query for the sums by hour of a range. */
export function hourlyRollups({ kinds, firstHour, endHour }: CountedRange): string {
  return selectRollups("rollup", "hour", kinds, [firstHour, endHour]);
}

/** The same, where it is enough to know of what day an event is: of the whole days from `first` until `end`, of which there must be one, by day. */
export function dailyRollups(
  { kinds, firstHour, endHour }: CountedRange,
  { first, end }: { readonly first: string; readonly end: string },
): string {
  return [
    selectRollups("rollup", "hour", kinds, [firstHour, first]),
    selectRollups("rollup_day", "day", kinds, [first, end]),
    selectRollups("rollup", "hour", kinds, [end, endHour]),
  ].join(" union all ");
}

function selectRollups(
  table: string,
  timeColumn: string,
  kinds: CountedRange["kinds"],
  [from, before]: readonly [string, string],
): string {
  return `select kind, ${timeColumn}, value, case when severity > 0 then severity * 4 - 3 end, count from events.${table}
  where kind in (${kinds.map((kind) => KINDS[kind]).join(", ")}) and ${timeColumn} >= ${from} and ${timeColumn} < ${before}`;
}

/**
 * The beginning of a statement that counts the events of whole hours: `with … counted (kind, hour, value, severity, n)`, where
 * each event counts once for each of the kinds, and the severity of what comes from the sums is the least of its range. What is
 * stored and not in the sums yet is in it as far as `lag (offsets, staleness)` allows: where `offsets` is above {@link MAX_TAIL},
 * it is not, and the rest is `staleness` milliseconds old, null where not everything was ever in the sums. One statement sees one
 * moment, so that nothing is counted twice or missed.
 *
 * @param rollups a query for the sums of that range.
 */
export function countedRows(range: CountedRange, rollups: string = hourlyRollups(range)): string {
  const { kinds, firstHour, endHour } = range;
  const values = kinds.map((kind) => `(${KINDS[kind]}, ${VALUES[kind]})`).join(", ");
  const recent = `select era.* from era, lag where offsets <= ${MAX_TAIL}`;
  const stored = pendingRows("occurred_at, type, source, severity", recent, {
    first: firstHour,
    end: endHour,
  });
  return `
with ${pendingSegments("next_offset")}, lag as materialized (
  select coalesce(sum(bound - from_offset), 0) as offsets,
    case when bool_and(summed_at is not null) then extract(epoch from clock_timestamp() - min(summed_at)) * 1000 end as staleness
  from era
), counted (kind, hour, value, severity, n) as (
  ${rollups}
  union all
  select kind, date_bin('1 hour', occurred_at, '2000-01-01Z'), value, severity, 1
  from ${stored} cross join lateral (values ${values}) as one (kind, value)
)`;
}

const VALUES = { all: "''", type: "type", source: "source" } as const;
