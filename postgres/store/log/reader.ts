import { type LogChunk, type LogQuery } from "#core/store/log.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";

import { encodeArray } from "../../db/binary-format.ts";
import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../event-row.ts";
import { logStartTimes } from "../../log/resets.ts";
import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";
import { IS_IN_CURRENT_LOG } from "./current-log.ts";

/** The bytes counted for each row in addition to its payload. */
const ROW_BYTES = 1_024;

// Reads the next rows of each partition through event_log_idx, then takes them round-robin up to the byte limit. The
// result is a prefix of each partition's rows.
const READ = `
select ${EVENT_COLUMNS}, terms, total::float8
from (
  select event.*, sum(data_size::int8 + ${ROW_BYTES}) over (order by nth, partition) as total
  from unnest($2::int4[], $3::int8[], $4::int8[]) as span (part, low, high)
  left join ${logStartTimes("$1")} as log on log_partition = part
  cross join lateral (
    select *, row_number() over (order by "offset") as nth from events.event
    where topic = $1 and partition = part and "offset" >= low and "offset" < high and ${IS_IN_CURRENT_LOG}
    order by "offset" limit $5
  ) as event
) as summed
where total - data_size - ${ROW_BYTES} < $6
order by partition, "offset"`;

type LogRow = EventRow & { readonly terms: readonly number[]; readonly total: number };

/** Implements `EventLog.readLog` with one statement. */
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
  const limit = Math.ceil(bytes / ROW_BYTES / Math.sqrt(spans.length));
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
  return { events: interleave(rows), next };
}

/** Sorts by accept time but keeps each partition in offset order, which can differ because of clock skew. */
function interleave(rows: readonly LogRow[]): ExaminedEvent[] {
  let [partition, latest] = [-1, 0];
  const timed = rows.map((row) => {
    const stored = toStoredEvent(row);
    latest = row.partition === partition ? Math.max(latest, stored.acceptTime) : stored.acceptTime;
    partition = row.partition;
    return { latest, event: examine(stored, row.terms) };
  });
  return timed.toSorted((a, b) => a.latest - b.latest).map(({ event }) => event);
}
