import { type Overview, type OverviewQuery, type TopValues } from "#core/store/search.ts";
import { overviewBuckets, toHistogram } from "#core/store/summaries.ts";
import { HOUR_MICROS, HOUR_MS } from "#core/time-units.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { SEVERITY_RANGE } from "../event-row.ts";
import { countedRows, KINDS, MAX_TAIL, dailyRollups, hourlyRollups } from "./counts.ts";

const RANGE = {
  kinds: ["all", "type", "source"],
  firstHour: "$1::timestamptz",
  endHour: "$2::timestamptz",
} as const;
// Types and sources are not broken down by time, so they can use daily rollups. They are most of the rows, and adding them
// up first, by fewer keys, is the cheaper way.
const BY_VALUE = { ...RANGE, kinds: ["type", "source"] } as const;
const COUNT_COLUMNS = "(kind, hour, value, severity, n)";

/** SQL: the rollups by value between two hours, from those between two midnights. Hours are added or taken off at either end. */
function fromDays(firstHour: string, endHour: string, first: string, end: string): string {
  return `${dailyRollups({ ...BY_VALUE, firstHour, endHour }, { first, end })} union all
  select kind, hour, value, severity, -n from (
    ${hourlyRollups({ ...BY_VALUE, firstHour: first, endHour: firstHour })} union all
    ${hourlyRollups({ ...BY_VALUE, firstHour: endHour, endHour: end })}
  ) as outside ${COUNT_COLUMNS}`;
}

const withTotalsOf = (byValue: string): string => `${hourlyRollups({ ...RANGE, kinds: ["all"] })} union all
  select kind, null, value, null, sum(n)::int8 from (${byValue}) as one ${COUNT_COLUMNS} group by kind, value
  having sum(n) > 0`;

// Untracked values get one row in addition to the most frequent values.
const compileOverview = (byValue: string): string => `${countedRows(RANGE, withTotalsOf(byValue))},
line as (
  select kind, value, sum(n) as n,
    case kind when ${KINDS.all} then floor(extract(epoch from hour)::int8 / 3600 / $3::float8)::int8 end as bucket,
    case kind when ${KINDS.all} then ${SEVERITY_RANGE} end as severity
  from counted group by 1, 2, 4, 5
), ranked as (
  select *, row_number() over (partition by kind, value = '' order by n desc, value) as rank from line
)
select kind, bucket::float8, severity, value, n::float8, case when offsets > ${MAX_TAIL} then staleness::float8 else 0 end as staleness
from lag left join ranked on kind = ${KINDS.all} or rank <= $4`;

const linesOf = (byValue: string): string =>
  `(select json_agg(line order by kind, n desc, value) from (${compileOverview(byValue)}) as line) as lines`;

const WITHIN_DAY = `select ${linesOf(hourlyRollups(BY_VALUE))}`;

const [FIRST_DAY, LAST_DAY, END_DAY] = ["$5::timestamptz", "$6::timestamptz", "$7::timestamptz"];
// The sums before the range's last day seldom change, so the process remembers them and passes them back in. Whatever
// changes them also rewrites or deletes one of their days' totals, so those rows tell whether the sums still hold.
const OVER_DAYS = `
with totals (version) as materialized (
  select concat_ws(':', count(*), sum(count), sum(xmin::text::int8)) from events.rollup_day
  where kind = ${KINDS.all} and value = '' and day > ${RANGE.firstHour} - interval '24 hours' and day < ${LAST_DAY}
), past as materialized (
  select kind, value, sum(n)::int8 as n from (${fromDays(RANGE.firstHour, LAST_DAY, FIRST_DAY, LAST_DAY)}) as one ${COUNT_COLUMNS}
  where (select version <> $8::text from totals) group by kind, value having sum(n) > 0
  union all
  select * from json_to_recordset($9::json) as known (kind int2, value text, n int8) where (select version = $8::text from totals)
)
select ${linesOf(`${fromDays(LAST_DAY, RANGE.endHour, LAST_DAY, END_DAY)} union all select kind, null, value, null, n from past`)},
  version, case when version <> $8::text then (select coalesce(json_agg(past), '[]')::text from past) end as sums
from totals`;

/** The sums of a range before its last day, as JSON, and the version of the rollups that they are from. */
type PastSums = Readonly<Record<"version" | "sums", string>>;

/** The limits of what is remembered for each database: at most 8 MiB. */
const MAX_RANGES = 16;
const MAX_SUMS_LENGTH = 256 * 1024;

const remembered = new WeakMap<Database, Map<string, PastSums>>();

interface Row {
  /** Null if the range is empty. */
  readonly kind: number | null;
  readonly bucket: number | null;
  readonly severity: number | null;
  readonly value: string;
  readonly n: number;
  readonly staleness: number | null;
}

/**
 * Returns the counts of whole hours by time and severity, and the most frequent types and sources. Stored events are
 * included immediately unless there is a backlog, which `stalenessMs` reports.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function readOverview(
  db: Database,
  query: OverviewQuery,
  signal?: AbortSignal,
): Promise<Overview> {
  const rows = await readLines(db, query, signal);
  const counts = rows
    .filter(({ kind }) => kind === KINDS.all)
    .map(({ bucket, severity, n }) => ({ bucket: bucket!, severity: severity ?? undefined, count: n }));
  return {
    histogram: toHistogram(overviewBuckets(query), counts),
    types: topOf(rows, KINDS.type),
    sources: topOf(rows, KINDS.source),
    stalenessMs: rows[0]!.staleness ?? undefined,
  };
}

async function readLines(
  db: Database,
  query: OverviewQuery,
  signal: AbortSignal | undefined,
): Promise<readonly Row[]> {
  const { firstHour, endHour, intervalHours, values } = query;
  const common = [atHour(firstHour), atHour(endHour), intervalHours, values];
  const lastDay = Math.floor((endHour - 1) / 24) * 24;
  if (lastDay <= firstHour) {
    const [row] = await read<{ lines: Row[] }>(
      db,
      { name: "overview.hours", text: WITHIN_DAY, values: common },
      signal,
    );
    return row!.lines;
  }
  // The nearest midnights leave the fewest hours to add or take off. Hours that have not begun are nearly empty.
  const toEnd = endHour * HOUR_MS >= Date.now() ? Math.ceil : Math.round;
  const days = [Math.round(firstHour / 24) * 24, lastDay, toEnd(endHour / 24) * 24];
  const ranges = remembered.getOrInsert(db, new Map());
  const key = `${firstHour}-${lastDay}`;
  const known = ranges.get(key) ?? { version: "", sums: "[]" };
  const [row] = await read<{ lines: Row[]; version: string; sums: string | null }>(
    db,
    {
      name: "overview.days",
      text: OVER_DAYS,
      values: [...common, ...days.map(atHour), known.version, known.sums],
    },
    signal,
  );
  const { lines, version, sums } = row!;
  if (sums !== null && sums.length <= MAX_SUMS_LENGTH) {
    if (ranges.size >= MAX_RANGES) ranges.clear();
    ranges.set(key, { version, sums });
  }
  return lines;
}

function topOf(rows: readonly Row[], kind: number): TopValues {
  const lines = rows.flatMap((row) => (row.kind === kind ? [{ value: row.value, count: row.n }] : []));
  return {
    values: lines.filter(({ value }) => value !== ""),
    untracked: lines.find(({ value }) => value === "")?.count ?? 0,
  };
}

function atHour(hour: number): Buffer {
  return encodeTimestamptz(BigInt(hour) * HOUR_MICROS);
}
