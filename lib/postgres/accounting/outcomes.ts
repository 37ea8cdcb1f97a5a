import { toMicros } from "#core/encoding/timestamp.ts";
import { type CloudEvent } from "#core/event.ts";
import { type RecordReference, type StoredLog } from "#core/store/log.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { logStartTimes } from "../log/resets.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/**
 * The outcome of a record that the checkpoint has passed:
 * - stored: its event has a row, written from this record or from one that it duplicates.
 * - conflict: a different event with its identity has the row, and it has no dead letter, so it exists only in the log.
 * - dead_lettered: it became a dead letter.
 * - skipped: the checkpoint moved past its offset without reading it, or its event has already expired.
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

/** A record that was just published. */
export interface PublishedRecord extends Required<RecordReference> {
  readonly event: Pick<CloudEvent, "source" | "id" | "time">;
}

const WANTED = bulkRows<PublishedRecord>(
  {
    partition: ["int4", ({ partition }) => partition],
    offset: ["int8", ({ offset }) => offset],
    accept_time: ["timestamptz", ({ acceptTime }) => BigInt(acceptTime) * 1_000n],
    source: ["text", ({ event }) => event.source],
    id: ["text", ({ event }) => event.id],
    event_time: ["timestamptz", ({ event }) => event.time && toMicros(event.time)],
  },
  { firstParameter: 3 },
);

// The checkpoint alone proves nothing, because it may predate a recreation of the topic. Nor does a row at the record's
// offset, because a restored log reuses offsets before Weir notices. So the row must also describe the same event.
// A dead letter is also recognised by its record's time, because its attributes can be unreadable.
const OUTCOMES = `
select coalesce(
    case when not duplicate.differs then 'stored' end,
    (select 'dead_lettered' from consumer.dead_letter
      where group_id = $1 and topic = $2 and partition = wanted.partition and "offset" = wanted."offset" and recorded_at >= log.log_since
        and (record_time = wanted.accept_time or (source, id, event_time) is not distinct from (wanted.source, wanted.id, wanted.event_time))),
    case when duplicate.differs then 'conflict' else 'skipped' end) as outcome,
  case when not duplicate.differs then duplicate.first_id end as first_id, ${microsSql("duplicate.first_occurred_at")} as first_time
from ${WANTED.unnest} with ordinality as wanted (${WANTED.names}, nth)
left join ${logStartTimes("$2")} as log on log_partition = wanted.partition
left join lateral (select * from events.duplicate
  where topic = $2 and partition = wanted.partition and "offset" = wanted."offset" and recorded_at >= log.log_since
    and source = wanted.source and id = wanted.id and occurred_at = coalesce(wanted.event_time, occurred_at) limit 1
) as duplicate on true order by nth`;

/**
 * Returns the outcome of each record, in order. The group's checkpoint must have passed them all.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function outcomesOf(
  db: Database,
  store: StoredLog,
  { group, topic }: { readonly group: string; readonly topic: string },
  positions: readonly PublishedRecord[],
): Promise<readonly RecordOutcome[]> {
  const isStored = await store.areStored(topic, positions);
  const others = positions.filter((_, index) => !isStored[index]);
  if (others.length === 0) return positions.map(() => "stored");
  const rows = await read<OutcomeRow>(db, {
    name: "outcomes.read",
    text: OUTCOMES,
    values: [group, topic, ...WANTED.values(others)],
  });
  const outcomes = rows.map(({ outcome, first_id: firstId, first_time: time }) =>
    firstId === null ? outcome : { firstId, firstTime: BigInt(time!) },
  );
  let next = 0;
  return isStored.map((each) => (each ? "stored" : outcomes[next++]!));
}
