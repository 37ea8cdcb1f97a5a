import { type LogPosition } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";

import { microsSql } from "../db/columns.ts";
import { type Tx } from "../db/tx.ts";
import { logStartTimes } from "../log/resets.ts";

/** One log of a partition. `log` is when reading of it began, in microseconds since 1970, or 0 for the first. */
export interface PartitionLog extends Omit<LogPosition, "offset"> {
  readonly log: bigint;
}

// Rows are locked in a fixed order.
const COMMIT = `
insert into events.committed_offsets as known (topic, partition, log, offsets)
select topic, partition, log, range_agg(int8range(first, last, '[]'))
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as batch (topic, partition, log, first, last)
group by topic, partition, log order by topic, partition, log
on conflict (topic, partition, log) do update set offsets = known.offsets + excluded.offsets, commits = known.commits + 1`;

/** Records that the events of these offsets are committed together with the transaction. */
export async function commitOffsets(tx: Tx, ranges: readonly (PartitionLog & OffsetRange)[]): Promise<void> {
  if (ranges.length === 0) return;
  await tx.query({
    name: "opensearch.commit",
    text: COMMIT,
    values: [...columnsOf(ranges), ranges.map(({ from }) => from), ranges.map(({ to }) => to - 1n)],
  });
}

const ARE_COMMITTED = `
select coalesce(offsets @> "offset", false) as is_committed
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[]) with ordinality as wanted (topic, partition, log, "offset", nth)
left join events.committed_offsets using (topic, partition, log) order by nth`;

/** Returns whether each position is committed, in order. */
export async function areCommitted(
  db: Pick<Tx, "query">,
  positions: readonly (PartitionLog & LogPosition)[],
): Promise<readonly boolean[]> {
  if (positions.length === 0) return [];
  const { rows } = await db.query<{ is_committed: boolean }>({
    name: "opensearch.are-committed",
    text: ARE_COMMITTED,
    values: [...columnsOf(positions), positions.map(({ offset }) => offset)],
  });
  return rows.map((row) => row.is_committed);
}

/** Returns a value that changes whenever events are committed. */
export async function commitCount(db: Pick<Tx, "query">): Promise<string> {
  const { rows } = await db.query<{ commits: string }>({
    name: "opensearch.commits",
    text: "select coalesce(sum(commits), 0) as commits from events.committed_offsets",
  });
  return rows[0]!.commits;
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
