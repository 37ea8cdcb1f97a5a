import type { Batch, KafkaMessage } from "kafkajs";

import { type Fetched } from "../../consumer/partition-reader.ts";
import { type ReceivedRecord, type RecordHeader } from "../../log.ts";
import { missingOffsets } from "../../missing-offsets.ts";

/** These fields exist at run time, but are missing from the kafkajs types. */
interface WholeBatch extends Batch {
  readonly fetchedOffset: string;
  /** Includes control records and aborted transactions. */
  readonly messagesWithinOffset: readonly (KafkaMessage & { readonly isControlRecord: boolean })[];
}

/** Converts a kafkajs batch, which excludes control records and aborted transactions. */
export function toFetched(batch: Batch): Fetched {
  const { topic, partition, fetchedOffset, messagesWithinOffset } = batch as WholeBatch;
  const [from, next] = [BigInt(fetchedOffset), BigInt(batch.lastOffset()) + 1n];
  // A control record without a key stands in for a batch that compaction has emptied, see library.ts.
  const present = messagesWithinOffset.filter(({ isControlRecord, key }) => !isControlRecord || key !== null);
  const offsets = present.map(({ offset }) => BigInt(offset));
  return {
    from,
    next,
    compacted: missingOffsets({ from, to: next }, offsets),
    end: BigInt(batch.highWatermark),
    records: batch.messages.map((message) => toRecord(topic, partition, message)),
  };
}

function toRecord(topic: string, partition: number, message: KafkaMessage): ReceivedRecord {
  const { key, value, timestamp, offset } = message;
  return {
    topic,
    partition,
    offset: BigInt(offset),
    key,
    value,
    headers: (message.headers ?? []) as unknown as readonly RecordHeader[], // a list, see library.ts
    timestamp: Number(timestamp),
  };
}
