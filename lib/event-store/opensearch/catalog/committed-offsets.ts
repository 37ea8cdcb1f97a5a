import { type LogPosition } from "#core/event.ts";
import { type OffsetRange, type PartitionRange } from "#core/store/log.ts";
import { microsSql, toOffsetRange } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { logStartTimes } from "#postgres/log/resets.ts";

/** One log of a partition. `log` is when reading of it began, in microseconds since 1970, or 0 for the first. */
export interface PartitionLog extends Omit<LogPosition, "offset"> {
  readonly log: bigint;
}

/** A log, and the offset after its last committed one. */
export interface LogEnd extends PartitionLog {
  readonly end: bigint;
}

// Rows are locked in a fixed order. The last subquery sees a row as it was when the statement began, and finds nothing if
// another transaction has changed the row since.
const COMMIT = `
insert into events.committed_offsets as known (topic, partition, log, offsets, located, located_commits)
select topic, partition, log, offsets, case when $6::boolean then offsets else '{}' end, $6::boolean::int
from (
  select topic, partition, log, range_agg(int8range(first, last, '[]')) as offsets
  from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as batch (topic, partition, log, first, last)
  group by topic, partition, log
) as batch order by topic, partition, log
on conflict (topic, partition, log) do update
set offsets = known.offsets + excluded.offsets, commits = known.commits + 1,
  located = known.located + excluded.located, located_commits = known.located_commits + excluded.located_commits
returning topic, partition, log, case when commits = 1 then 0 else (
  select upper(earlier.offsets) from events.committed_offsets as earlier
  where (earlier.topic, earlier.partition, earlier.log, earlier.commits) = (known.topic, known.partition, known.log, known.commits - 1)
) end as "end"`;

/**
 * Records that the events of these offsets are committed together with the transaction. See also `commitLocated`.
 * Returns where each log ended before, leaving out a log to which another transaction committed at the same time.
 */
export async function commitOffsets(
  tx: Tx,
  ranges: readonly (PartitionLog & OffsetRange)[],
  { isLocated = false } = {},
): Promise<readonly LogEnd[]> {
  if (ranges.length === 0) return [];
  const { rows } = await tx.query<{ topic: string; partition: number; log: string; end: string | null }>({
    name: "opensearch.commit",
    text: COMMIT,
    values: [
      ...columnsOf(ranges),
      ranges.map(({ from }) => from),
      ranges.map(({ to }) => to - 1n),
      isLocated,
    ],
  });
  return rows.flatMap((row) =>
    row.end === null ? [] : { ...row, log: BigInt(row.log), end: BigInt(row.end) },
  );
}

// A range includes its dead letters, and a later version may be able to store one when it reads it again.
const ARE_COMMITTED = `
select nth::int
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[]) with ordinality as wanted (topic, partition, log, "offset", nth)
join events.committed_offsets using (topic, partition, log)
where offsets @> "offset" and not exists (
  select from consumer.checkpoint join consumer.dead_letter using (group_id, topic, partition)
  where topic = wanted.topic and partition = wanted.partition and "offset" = wanted."offset" and recorded_at >= log_since offset 0
)`;

/** Returns whether each position is committed, in order. */
export async function areCommitted(
  db: Pick<Tx, "query">,
  positions: readonly (PartitionLog & LogPosition)[],
): Promise<readonly boolean[]> {
  if (positions.length === 0) return [];
  const { rows } = await db.query<{ nth: number }>({
    name: "opensearch.are-committed",
    text: ARE_COMMITTED,
    values: [...columnsOf(positions), positions.map(({ offset }) => offset)],
  });
  const committed = new Set(rows.map(({ nth }) => nth - 1));
  return positions.map((_, index) => committed.has(index));
}

const OVERLAPS = `
select from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as wanted (topic, partition, log, first, next)
join events.committed_offsets using (topic, partition, log)
where offsets && int8range(first, next) limit 1`;

/** Whether any offset of these ranges is committed. It costs far less than asking for each. */
export async function isAnyCommitted(
  db: Pick<Tx, "query">,
  ranges: readonly (PartitionLog & OffsetRange)[],
): Promise<boolean> {
  const { rows } = await db.query({
    name: "opensearch.overlaps",
    text: OVERLAPS,
    values: [...columnsOf(ranges), ranges.map(({ from }) => from), ranges.map(({ to }) => to)],
  });
  return rows.length > 0;
}

const WITHIN = `
select lower(span) as from, upper(span) as to
from events.committed_offsets, unnest(offsets * int8multirange(int8range($3, $4))) as span
where topic = $1 and partition = $2 and log = ${microsSql("greatest($5::timestamptz, 'epoch')")} order by span limit $6`;

/** Implements `EventWriter.listCommitted`, or returns the first `limit` of its ranges. */
export async function listCommitted(
  tx: Tx,
  { topic, partition, from, to, logSince }: PartitionRange,
  limit?: number,
): Promise<readonly OffsetRange[]> {
  const values = [topic, partition, from, to, logSince, limit];
  return (await tx.query<Record<"from" | "to", string>>({ text: WITHIN, values })).rows.map(toOffsetRange);
}

/** Returns the `log` of each partition of a topic that has been recreated. */
export async function currentLogs(
  db: Pick<Tx, "query">,
  topic: string,
): Promise<ReadonlyMap<number, bigint>> {
  const { rows } = await db.query<{ partition: number; log: string }>({
    name: "opensearch.logs",
    text: `select log_partition as partition, ${microsSql("log_since")} as log
      from ${logStartTimes("$1")} as started where isfinite(log_since)`,
    values: [topic],
  });
  return new Map(rows.map(({ partition, log }) => [partition, BigInt(log)]));
}

function columnsOf(logs: readonly PartitionLog[]): unknown[][] {
  return [logs.map(({ topic }) => topic), logs.map(({ partition }) => partition), logs.map(({ log }) => log)];
}
