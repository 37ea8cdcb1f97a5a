import { deadLetterId, encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { asReceived } from "#core/testing/record-message.ts";
import { partitionFor } from "#core/partition-key.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { type OutgoingRecord, type Producer } from "#event-log/log.ts";
import { insertDeadLetters, type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

/** Where to create dead letters. */
export interface DeadLetterTarget {
  readonly db: Database;
  /** A producer for the dead-letter topic. */
  readonly producer: Pick<Producer, "publish">;
  readonly group: string;
  /** The topic that the records supposedly come from. */
  readonly events: string;
  readonly deadLetters: string;
  readonly deadLettersPartitions: number;
}

const CHUNK_SIZE = 1_000;

/**
 * Dead-letters records the way a worker does: first to the dead-letter topic, then to the index. The records get
 * consecutive offsets in partition 0, from `firstOffset`. Their dead-letter times are one millisecond apart and end
 * now.
 */
export async function createDeadLetters(
  { db, producer, group, events, deadLetters, deadLettersPartitions }: DeadLetterTarget,
  records: readonly OutgoingRecord[],
  firstOffset = 0n,
): Promise<void> {
  const startTime = Date.now() - records.length;
  for (let at = 0; at < records.length; at += CHUNK_SIZE) {
    const chunk = records
      .slice(at, at + CHUNK_SIZE)
      .map(async (record, index): Promise<DeadLetteredRecord> => {
        const position = { topic: events, partition: 0, offset: firstOffset + BigInt(at + index) };
        const time = startTime + at + index;
        const known = { reason: "UNPERSISTABLE", detail: "made by a test", attempt: 0 } as const;
        const letter = encodeDeadLetter({
          ...known,
          ...asReceived(record),
          group,
          position,
          time: timestampFrom(Math.floor(time / 1_000), (time % 1_000) * 1_000_000),
        });
        const result = await producer.publish({
          topic: deadLetters,
          partition: partitionFor(deadLetterId(group, position), deadLettersPartitions),
          key: letter.key,
          value: letter.value,
          headers: letter.headers,
          timestamp: time,
        });
        if (result.outcome !== "acknowledged") throw new Error(`not published: ${result.detail}`);
        const { value, timestamp: recordTime } = record;
        return {
          ...known,
          position,
          time,
          recordTime,
          value,
          attributes: undefined,
          principal: "alice",
          letter: result.position,
        };
      });
    const deadLettered = await Promise.all(chunk);
    await transaction(db, (tx) => insertDeadLetters(tx, group, deadLettered));
  }
}
