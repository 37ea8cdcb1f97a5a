import { type Overview, type OverviewQuery, type TopValues } from "#core/store/search.ts";
import { overviewBuckets, toHistogram } from "#core/store/summaries.ts";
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
const HOURLY = hourlyRollups(BY_VALUE);
const DAILY = dailyRollups(BY_VALUE, { first: "$5::timestamptz", end: "$6::timestamptz" });
const withTotalsOf = (byValue: string): string => `${hourlyRollups({ ...RANGE, kinds: ["all"] })} union all
  select kind, null, value, null, sum(n)::int8 from (${byValue}) as one (kind, hour, value, severity, n) group by kind, value`;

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
from lag left join ranked on kind = ${KINDS.all} or rank <= $4 order by kind, n desc, value`;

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
  const { firstHour, endHour, intervalHours, values } = query;
  const common = [atHour(firstHour), atHour(endHour), intervalHours, values];
  const [firstDay, endDay] = [Math.ceil(firstHour / 24) * 24, Math.floor(endHour / 24) * 24];
  const rows = await read<Row>(
    db,
    firstDay < endDay
      ? {
          name: "overview.days",
          text: compileOverview(DAILY),
          values: [...common, atHour(firstDay), atHour(endDay)],
        }
      : { name: "overview.hours", text: compileOverview(HOURLY), values: common },
    signal,
  );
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

function topOf(rows: readonly Row[], kind: number): TopValues {
  const lines = rows.flatMap((row) => (row.kind === kind ? [{ value: row.value, count: row.n }] : []));
  return {
    values: lines.filter(({ value }) => value !== ""),
    untracked: lines.find(({ value }) => value === "")?.count ?? 0,
  };
}

function atHour(hour: number): Buffer {
  return encodeTimestamptz(BigInt(hour) * 3_600_000_000n);
}
