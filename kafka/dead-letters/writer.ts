import { type DeadLetterReason, encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { partitionFor } from "#core/partition-key.ts";
import { REPLAY_ATTEMPT } from "#core/dead-letters/replay.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { decodeUtf8 } from "#core/encoding/utf8.ts";

import { KafkaError, type Producer, type ReceivedRecord } from "../ports.ts";
import { type Topic } from "../admin/topics.ts";

/** What writing dead letters needs. */
export interface DeadLetterWriterOptions {
  readonly producer: Producer;
  /** The dead-letter topic. */
  readonly topic: Pick<Topic, "name" | "partitions">;
  /** The consumer group that fails on records. */
  readonly group: string;
}

/** What is known of a dead letter that is durable. */
export interface DeadLetterReceipt {
  /** Where the letter stands in the dead-letter topic. */
  readonly position: LogPosition;
  /** The letter's time, in milliseconds since 1970. */
  readonly time: number;
  /** Which replay of a record the record was: 0 for one as it first came. */
  readonly attempt: number;
}

/**
 * Sets a record aside: resolves once its dead letter is durable in the dead-letter topic, rejects with a KafkaError where
 * that is not certain (it may then be there twice, under the same key). `detail` says what was wrong, for a person.
 */
export type DeadLetterWriter = (
  record: ReceivedRecord,
  reason: DeadLetterReason,
  detail: string,
  signal?: AbortSignal,
) => Promise<DeadLetterReceipt>;

/** Writes the dead letters of a consumer group (design § 9). */
export function createDeadLetterWriter({
  producer,
  topic,
  group,
}: DeadLetterWriterOptions): DeadLetterWriter {
  return async (record, reason, detail, signal) => {
    const { topic: from, partition, offset, timestamp, key, headers, value } = record;
    const now = Date.now();
    const attempt = replayAttemptOf(record);
    const deadLetter = encodeDeadLetter({
      reason,
      detail,
      group,
      position: { topic: from, partition, offset },
      timestamp,
      attempt,
      key,
      headers,
      value,
      time: timestampFrom(Math.floor(now / 1_000), (now % 1_000) * 1_000_000),
    });
    const result = await producer.publish(
      {
        topic: topic.name,
        partition: partitionFor(deadLetter.id, topic.partitions),
        key: deadLetter.key,
        value: deadLetter.value,
        headers: deadLetter.headers,
        timestamp: now,
      },
      signal,
    );
    if (result.outcome === "acknowledged") return { position: result.position, time: now, attempt };
    throw new KafkaError(
      `The dead letter of ${deadLetter.id} is not known to be in ${topic.name}: ${result.detail}`,
    );
  };
}

function replayAttemptOf({ headers }: ReceivedRecord): number {
  const value = headers.find(([name]) => name === REPLAY_ATTEMPT)?.[1];
  const text = value ? decodeUtf8(value) : undefined;
  return text !== undefined && /^\d{1,6}$/.test(text) ? Number(text) : 0;
}
