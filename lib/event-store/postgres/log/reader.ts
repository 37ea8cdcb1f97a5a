import { EVENT_OVERHEAD, interleave, type LogChunk, type LogQuery } from "#core/store/log.ts";
import { examine } from "#core/filter/examine.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { logStartTimes } from "#postgres/log/resets.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../event-row.ts";
import { IS_IN_CURRENT_LOG } from "./current-log.ts";

// Reads the next rows of each partition through event_log_idx, then takes them round-robin up to the byte limit. The
// result is a prefix of each partition's rows.
const READ = `
select ${EVENT_COLUMNS}, terms, total::float8
from (
  select event.*, sum(data_size::int8 + ${EVENT_OVERHEAD}) over (order by nth, partition) as total
  from unnest($2::int4[], $3::int8[], $4::int8[]) as span (part, low, high)
  left join ${logStartTimes("$1")} as log on log_partition = part
  cross join lateral (
    select *, row_number() over (order by "offset") as nth from events.event
    where topic = $1 and partition = part and "offset" >= low and "offset" < high and ${IS_IN_CURRENT_LOG}
    order by "offset" limit $5
  ) as event
) as summed
where total - data_size - ${EVENT_OVERHEAD} < $6
order by partition, "offset"`;

type LogRow = EventRow & { readonly terms: readonly number[]; readonly total: number };

/** Implements `StoredLog.readLog` with one statement. */
export async function readLog(
  db: Database,
  topic: string,
  { from, to, bytes }: LogQuery,
  signal?: AbortSignal,
): Promise<LogChunk> {
  const spans = [...to].filter(([partition, high]) => (from.get(partition) ?? 0n) < high);
  const next = new Map(from);
  if (spans.length === 0) return { events: [], next };
  const partitions = spans.map(([partition]) => partition);
  const lows = partitions.map((partition) => from.get(partition) ?? 0n);
  const highs = spans.map(([, high]) => high);
  const limit = Math.ceil(bytes / EVENT_OVERHEAD / Math.sqrt(spans.length));
  const rows = await read<LogRow>(
    db,
    {
      name: "log-reader.read",
      text: READ,
      values: [
        topic,
        encodeArray("int4", partitions),
        encodeArray("int8", lows),
        encodeArray("int8", highs),
        limit,
        bytes,
      ],
    },
    signal,
  );
  const isTruncated = rows.some(({ total }) => total >= bytes);
  const counts = new Map<number, number>();
  for (const { partition } of rows) counts.set(partition, (counts.get(partition) ?? 0) + 1);
  for (const [partition, high] of spans) {
    if (!isTruncated && (counts.get(partition) ?? 0) < limit) next.set(partition, high);
  }
  for (const { partition, offset } of rows) {
    // Rows are in offset order, so each partition's last row wins.
    if (isTruncated || counts.get(partition) === limit) next.set(partition, BigInt(offset) + 1n);
  }
  return { events: interleave(rows.map((row) => examine(toStoredEvent(row), row.terms))), next };
}
