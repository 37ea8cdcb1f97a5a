import { type DeadLetterReason, encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { partitionFor } from "#core/partition-key.ts";
import { REPLAY_ATTEMPT } from "#core/dead-letters/replay.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { decodeUtf8 } from "#core/encoding/utf8.ts";

import { EventLogError } from "../errors.ts";
import { type Producer, type ReceivedRecord } from "../log.ts";
import { type Topic } from "../topics.ts";

/** Options for a dead-letter writer. */
export interface DeadLetterWriterOptions {
  readonly producer: Producer;
  /** The dead-letter topic. */
  readonly topic: Pick<Topic, "name" | "partitions">;
  /** The consumer group that failed to process the records. */
  readonly group: string;
}

/** Describes a dead letter that was written durably. */
export interface DeadLetterReceipt {
  /** Its position in the dead-letter topic. */
  readonly position: LogPosition;
  /** When it was written, in milliseconds since 1970. */
  readonly time: number;
  /** The replay attempt of the failed record, or 0 for the original. */
  readonly attempt: number;
}

/**
 * Dead-letters a record. Resolves once the dead letter is durable. Rejects with an EventLogError if that is uncertain, in
 * which case a retry may write a duplicate under the same key. `detail` is a human-readable explanation.
 */
export type DeadLetterWriter = (
  record: ReceivedRecord,
  reason: DeadLetterReason,
  detail: string,
  signal?: AbortSignal,
) => Promise<DeadLetterReceipt>;

/** Creates the dead-letter writer for a consumer group. */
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
      idCoversKept: reason === "CONFLICT",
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
    throw new EventLogError(
      `Writing dead letter ${deadLetter.id} to ${topic.name} was not acknowledged: ${result.detail}`,
    );
  };
}

function replayAttemptOf({ headers }: ReceivedRecord): number {
  const value = headers.find(([name]) => name === REPLAY_ATTEMPT)?.[1];
  const text = value ? decodeUtf8(value) : undefined;
  return text !== undefined && /^\d{1,6}$/.test(text) ? Number(text) : 0;
}
