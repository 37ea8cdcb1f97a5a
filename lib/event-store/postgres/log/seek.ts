import { type LogOffsets } from "#core/tail/cursor.ts";
import { type SinceQuery } from "#core/store/log.ts";
import { encodeArray, encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { logStartTimes } from "#postgres/log/resets.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { IS_IN_CURRENT_LOG } from "./current-log.ts";

// A binary search over the offsets of all partitions at once: about 40 steps at most, each one probe of event_log_idx.
// It uses stored_at because all earlier records were accepted before a record was stored, whereas a replayed record
// keeps its old accept time.
const STORED_SINCE = `
with recursive search (partition, low, high, log_since) as (
  select part, 0::int8, high, log_since
  from unnest($2::int4[], $3::int8[]) as span (part, high) left join ${logStartTimes("$1")} as log on log_partition = part
  union all
  select log.partition, case when stored_at < $4::timestamptz then found + 1 else low end,
    case when stored_at < $4::timestamptz then high else middle end, log_since
  from search as log
  cross join lateral (select (low + high) / 2 as middle) as half
  left join lateral (
    select "offset" as found, stored_at from events.event
    where topic = $1 and partition = log.partition and "offset" >= middle and "offset" < high and ${IS_IN_CURRENT_LOG}
    order by "offset" limit 1
  ) as probe on true
  where low < high
)
select partition, max(low) as "offset" from search group by partition`;

/** Rows per partition that each statement of the linear scan reads: initially, and at most. */
const SCAN_ROWS = { first: 250, max: 4_000 };

// The limit is a subquery to hide it from the planner, which would assume a short range, read all of it and sort.
const ACCEPTED_SINCE = `
select part as partition, first is not null or seen < $6 as found,
  coalesce(first, case when seen < $6 then high else last + 1 end) as "offset"
from unnest($2::int4[], $3::int8[], $4::int8[]) as span (part, low, high)
left join ${logStartTimes("$1")} as log on log_partition = part
cross join lateral (
  select min("offset") filter (where receive_time >= $5::timestamptz) as first, max("offset") as last, count(*) as seen
  from (
    select "offset", receive_time from events.event
    where topic = $1 and partition = part and "offset" >= low and "offset" < high and ${IS_IN_CURRENT_LOG}
    order by "offset" limit (select $6::int8)
  ) as event
) as batch`;

/** The time limit of the linear scan. */
const SCAN_TIMEOUT_MS = 2_000;

/** The assumed maximum skew between the servers' clocks (accept times) and PostgreSQL's clock (store times). */
const SKEW_MS = 60_000;

/** Implements `StoredLog.offsetsSince`. */
export async function offsetsSince(
  db: Database,
  topic: string,
  { time, to }: SinceQuery,
  signal?: AbortSignal,
): Promise<LogOffsets> {
  const timestamp = (millis: number): Buffer => encodeTimestamptz(BigInt(Math.floor(millis)) * 1_000n);
  const stored = await read<{ partition: number; offset: string }>(
    db,
    {
      name: "log-seek.stored-since",
      text: STORED_SINCE,
      values: [
        topic,
        encodeArray("int4", [...to.keys()]),
        encodeArray("int8", [...to.values()]),
        timestamp(time - SKEW_MS),
      ],
    },
    signal,
  );
  const offsets = new Map(stored.map(({ partition, offset }) => [partition, BigInt(offset)]));
  const deadline = performance.now() + SCAN_TIMEOUT_MS;
  let scanRows = SCAN_ROWS.first;
  let unresolved = [...offsets.keys()];
  while (unresolved.length > 0 && performance.now() < deadline) {
    const rows = await read<{ partition: number; offset: string; found: boolean }>(
      db,
      {
        name: "log-seek.accepted-since",
        text: ACCEPTED_SINCE,
        values: [
          topic,
          encodeArray("int4", unresolved),
          encodeArray(
            "int8",
            unresolved.map((partition) => offsets.get(partition)),
          ),
          encodeArray(
            "int8",
            unresolved.map((partition) => to.get(partition)),
          ),
          timestamp(time),
          scanRows,
        ],
      },
      signal,
    );
    for (const { partition, offset } of rows) offsets.set(partition, BigInt(offset));
    scanRows = Math.min(4 * scanRows, SCAN_ROWS.max);
    unresolved = rows.filter(({ found }) => !found).map(({ partition }) => partition);
  }
  return offsets;
}
