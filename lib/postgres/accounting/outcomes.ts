import { type LogPosition } from "#core/event.ts";
import { type StoredLog } from "#core/store/log.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { isExpired } from "../retention/expired-ranges.ts";
import { logStartTimes } from "../log/resets.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/**
 * The outcome of a record that the checkpoint has passed:
 * - stored: its event has a row, or had one until it expired, written from this record or from one that it duplicates.
 * - conflict: a different event with its identity has the row, and it has no dead letter, so it exists only in the log.
 * - dead_lettered: it became a dead letter.
 * - skipped: the checkpoint moved past it without reading it.
 *
 * If it repeats the idempotency key of a stored event and is no conflict, the outcome is that event's id and time.
 */
export type RecordOutcome =
  | "stored"
  | "conflict"
  | "dead_lettered"
  | "skipped"
  | { readonly firstId: string; readonly firstTime: bigint };

interface OutcomeRow {
  readonly outcome: RecordOutcome;
  readonly first_id: string | null;
  readonly first_time: string | null;
}

// The checkpoint alone proves nothing, because it may predate a recreation of the topic. So look for the record's row,
// and ignore rows written before the current log started.
const OUTCOMES = `
select coalesce(
    case when not duplicate.differs then 'stored' end,
    (select 'dead_lettered' from consumer.dead_letter
      where group_id = $1 and topic = $2 and partition = wanted.partition and "offset" = wanted."offset" and recorded_at >= log.log_since),
    case when duplicate.differs then 'conflict' when ${isExpired({ topic: "$2", partition: "wanted.partition", offset: 'wanted."offset"', logSince: "log.log_since" })}
      then 'stored' else 'skipped' end) as outcome,
  case when not duplicate.differs then duplicate.first_id end as first_id, ${microsSql("duplicate.first_occurred_at")} as first_time
from unnest($3::int4[], $4::int8[]) with ordinality as wanted (partition, "offset", nth)
left join ${logStartTimes("$2")} as log on log_partition = wanted.partition
left join lateral (select * from events.duplicate
  where topic = $2 and partition = wanted.partition and "offset" = wanted."offset" and recorded_at >= log.log_since limit 1
) as duplicate on true order by nth`;

/**
 * Returns the outcome at each position, in order. The group's checkpoint must have passed them all.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function outcomesOf(
  db: Database,
  store: StoredLog,
  { group, topic }: { readonly group: string; readonly topic: string },
  positions: readonly Pick<LogPosition, "partition" | "offset">[],
): Promise<readonly RecordOutcome[]> {
  const isStored = await store.areStored(topic, positions);
  const others = positions.filter((_, index) => !isStored[index]);
  if (others.length === 0) return positions.map(() => "stored");
  const partitions = others.map(({ partition }) => partition);
  const offsets = others.map(({ offset }) => offset);
  const rows = await read<OutcomeRow>(db, {
    name: "outcomes.read",
    text: OUTCOMES,
    values: [group, topic, encodeArray("int4", partitions), encodeArray("int8", offsets)],
  });
  const outcomes = rows.map(({ outcome, first_id: firstId, first_time: time }) =>
    firstId === null ? outcome : { firstId, firstTime: BigInt(time!) },
  );
  let next = 0;
  return isStored.map((each) => (each ? "stored" : outcomes[next++]!));
}
