import { type LogPosition } from "#core/event.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Tx } from "../db/tx.ts";

// An append checks the choice after it has locked its partitions, so it commits before this or finds the outcome.
const LOCK = `
select from event_log.partition order by topic, partition for update;
select from admin.event_log for update;
lock table admin.erasure, consumer.checkpoint in share row exclusive mode`;

/** Waits for the appends, storing and erasure steps in progress, and blocks new ones until the transaction ends. */
export async function lockForMove(tx: Tx): Promise<void> {
  await tx.query({ text: LOCK });
}

/** Returns the consumer group that stores the log in PostgreSQL, unless none has begun or its checkpoints were cleared. */
export async function findStoringGroup(tx: Tx): Promise<string | undefined> {
  const { rows } = await tx.query<{ group_id: string }>({
    text: "select group_id from consumer.checkpoint where topic = $1 and next_offset is not null limit 1",
    values: [POSTGRES_TOPICS.events],
  });
  return rows[0]?.group_id;
}

/** A dead letter that was copied to Kafka. */
export interface CopiedDeadLetter {
  readonly group: string;
  /** The position of the record that failed. */
  readonly position: LogPosition;
  readonly copy: LogPosition;
}

const COPIES = bulkRows<CopiedDeadLetter>({
  g: ["text", (row) => row.group],
  t: ["text", (row) => row.position.topic],
  p: ["int4", (row) => row.position.partition],
  o: ["int8", (row) => row.position.offset],
  to_topic: ["text", (row) => row.copy.topic],
  to_partition: ["int4", (row) => row.copy.partition],
  to_offset: ["int8", (row) => row.copy.offset],
});

const POINT_AT_COPIES = `
update consumer.dead_letter
set (letter_topic, letter_partition, letter_offset) = (to_topic, to_partition, to_offset)
from ${COPIES.unnest} as copied (${COPIES.names})
where (group_id, topic, partition, "offset") = (g, t, p, o)`;

/** Points the index rows of dead letters at their copies. */
export async function pointAtCopies(tx: Tx, copied: readonly CopiedDeadLetter[]): Promise<void> {
  await tx.query({ text: POINT_AT_COPIES, values: COPIES.values(copied) });
}

// The checkpoints stay: summaries, tails and retention find the events of this log through them. Truncating the
// partitions would deadlock with an append that waits for their rows. A topic that was restored stays too, without
// partitions, because the time of the restore tells which tail cursors have offsets that were reused.
const SWITCH = `
update admin.event_log set kind = 'kafka', is_used = true;
truncate event_log.batch, event_log.dead_letter_copy;
delete from event_log.partition;
delete from event_log.topic where restored_at is null;
delete from event_log.member;
delete from event_log.assignment;
delete from consumer.foreign_letter where topic = '${POSTGRES_TOPICS.deadLetters}';
delete from consumer.letter_scan where topic = '${POSTGRES_TOPICS.deadLetters}'`;

/** Makes Kafka the installation's event log, and deletes the log in PostgreSQL. It has to wait for a running pg_dump. */
export async function switchToKafka(tx: Tx): Promise<void> {
  await tx.query({ text: SWITCH });
}
