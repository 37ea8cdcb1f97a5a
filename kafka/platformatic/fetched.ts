import { type fetchV17, type KafkaRecord, type RecordsBatch } from "@platformatic/kafka";

import { createAbortedFilter } from "../consumer/aborted-transactions.ts";
import { type Fetched } from "../consumer/partition-reader.ts";
import { type ReceivedRecord, type RecordHeader, type TopicPartition } from "../ports.ts";

type Partition = fetchV17.FetchResponsePartition;

/** A record batch's attributes (Kafka protocol guide, Record batch). */
const LOG_APPEND_TIME = 1 << 3;
const TRANSACTIONAL = 1 << 4;
const CONTROL = 1 << 5;

/**
 * Converts one partition of a Fetch response, dropping control records and aborted transactions. Returns undefined if
 * it has no batches. The library's own filter misses an aborted transaction whose marker is in a later fetch.
 */
export function toFetched(
  of: TopicPartition,
  from: bigint,
  { records: batches, abortedTransactions, highWatermark: end }: Partition,
): Fetched | undefined {
  const last = batches?.at(-1);
  if (batches == null || last === undefined) return undefined;
  const isAborted = createAbortedFilter(abortedTransactions ?? []);
  const records: ReceivedRecord[] = [];
  for (const batch of batches) {
    const isControl = (batch.attributes & CONTROL) !== 0;
    const marker = isControl ? batch.records[0]?.key : undefined;
    const inAbortedTransaction = isAborted({
      producerId: batch.producerId,
      offset: lastOffset(batch),
      marker,
    });
    if (!isControl && !(batch.attributes & TRANSACTIONAL && inAbortedTransaction)) {
      // A batch may start before the requested offset.
      for (const record of batch.records) {
        if (batch.firstOffset + BigInt(record.offsetDelta) >= from) records.push(toRecord(of, batch, record));
      }
    }
  }
  return { from, next: lastOffset(last) + 1n, end, records };
}

function lastOffset({ firstOffset, lastOffsetDelta }: RecordsBatch): bigint {
  return firstOffset + BigInt(lastOffsetDelta);
}

function toRecord(
  { topic, partition }: TopicPartition,
  { firstOffset, firstTimestamp, maxTimestamp, attributes }: RecordsBatch,
  { offsetDelta, timestampDelta, key, value, headers }: KafkaRecord,
): ReceivedRecord {
  return {
    topic,
    partition,
    offset: firstOffset + BigInt(offsetDelta),
    key,
    value,
    headers: headers.map(([name, content]): RecordHeader => [name?.toString() ?? "", content]),
    timestamp: Number(attributes & LOG_APPEND_TIME ? maxTimestamp : firstTimestamp + timestampDelta),
  };
}
