import {
  type OffsetRange,
  type PartitionRange,
  type RecordReference,
  type StoredOffsets,
} from "#core/store/log.ts";
import { type ExpiredPeriod } from "#core/store/maintenance.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { toOffsetRange } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { logStartTimes } from "#postgres/log/resets.ts";
import { sourceMatches } from "#postgres/retention/sources.ts";

import { IS_IN_CURRENT_LOG } from "./current-log.ts";

const ARE_STORED = `
select exists (
  select from events.event where topic = $1 and partition = wanted.partition and "offset" = wanted."offset" and ${IS_IN_CURRENT_LOG}
    and receive_time = coalesce(wanted.accept_time, receive_time) offset 0
) as is_stored
from unnest($2::int4[], $3::int8[], $4::timestamptz[]) with ordinality as wanted (partition, "offset", accept_time, nth)
left join ${logStartTimes("$1")} as log on log_partition = wanted.partition order by nth`;

/** Implements `StoredLog.areStored`. */
export async function areStored(
  db: Database,
  topic: string,
  positions: readonly RecordReference[],
): Promise<readonly boolean[]> {
  const partitions = positions.map(({ partition }) => partition);
  const offsets = positions.map(({ offset }) => offset);
  const times = positions.map(({ acceptTime }) =>
    acceptTime === undefined ? undefined : BigInt(acceptTime) * 1_000n,
  );
  const rows = await read<{ is_stored: boolean }>(db, {
    name: "stored-offsets.each",
    text: ARE_STORED,
    values: [
      topic,
      encodeArray("int4", partitions),
      encodeArray("int8", offsets),
      encodeArray("timestamptz", times),
    ],
  });
  return rows.map((row) => row.is_stored);
}

const IN_RANGE = `events.event where topic = $1 and partition = $2 and "offset" >= $3 and "offset" < $4`;

// The log index lacks the topic, and fetching each row for it reads a large table from disk many times over. But
// events.rollup_era has a permanent row for every log partition that was ever stored. If they all have this topic, the index
// alone has the answer. PostgreSQL runs only one of the two branches.
const IS_ONLY_TOPIC = "(select bool_and(topic = $1) from events.rollup_era where partition = $2)";
const IN_FIRST_LOG = `(
  select "offset" from events.event where partition = $2 and "offset" >= $3 and "offset" < $4 and ${IS_ONLY_TOPIC}
  union all
  select "offset" from ${IN_RANGE} and ${IS_ONLY_TOPIC} is not true
) as stored`;

type RangeRow = Readonly<Record<"count" | "from" | "to", string>>;

function storedRanges({ topic, partition, from, to, logSince }: PartitionRange) {
  // A topic's first log needs no storing times.
  const isFirst = logSince === "-infinity";
  return {
    name: isFirst ? "stored-offsets.count" : "stored-offsets.count-since",
    text: `select count, lower(span) as from, upper(span) as to from (
        select count(*), range_agg(int8range("offset", "offset", '[]')) as spans
        from ${isFirst ? IN_FIRST_LOG : `${IN_RANGE} and stored_at >= $5::timestamptz`}
      ) as counted, unnest(spans) as span order by span`,
    values: [topic, partition, from, to, ...(isFirst ? [] : [logSince])],
  };
}

/** Implements `StoredLog.countStored`. */
export async function countStored(db: Database, range: PartitionRange): Promise<StoredOffsets> {
  const rows = await read<RangeRow>(db, storedRanges(range));
  return { count: BigInt(rows[0]?.count ?? 0), ranges: rows.map(toOffsetRange) };
}

/** Implements `EventWriter.listCommitted`. */
export async function listCommitted(tx: Tx, range: PartitionRange): Promise<readonly OffsetRange[]> {
  return (await tx.query<RangeRow>(storedRanges(range))).rows.map(toOffsetRange);
}

/** Implements `EventWriter.seekCommitted`. It may stop at an event of an earlier log. */
export async function seekCommitted(tx: Tx, { topic, partition, from, to }: PartitionRange): Promise<bigint> {
  const { rows } = await tx.query<{ offset: string }>({
    name: "stored-offsets.first",
    text: `select "offset" from ${IN_RANGE} order by "offset" limit 1`,
    values: [topic, partition, from, to],
  });
  return BigInt(rows[0]?.offset ?? to);
}

const listOffsetsOf = ({ sources }: ExpiredPeriod): string => `
select lower(span) as from, upper(span) as to from unnest((
  select range_agg(int8range("offset", "offset", '[]')) from (
    select "offset" from ${IN_RANGE} and stored_at >= $5::timestamptz
      and occurred_at >= $6 and occurred_at < $7 and ${sourceMatches(sources)}
    order by "offset" limit $8
  ) as stored
)) as span order by span`;

/** Implements `StoreMaintenance.listOffsets`. */
export async function listOffsets(
  tx: Tx,
  period: ExpiredPeriod,
  { topic, partition, from, to, logSince }: PartitionRange,
  limit: number,
): Promise<readonly OffsetRange[]> {
  const { rows } = await tx.query<{ from: string; to: string }>({
    text: listOffsetsOf(period),
    values: [topic, partition, from, to, logSince, new Date(period.from), new Date(period.before), limit],
  });
  return rows.map(toOffsetRange);
}
