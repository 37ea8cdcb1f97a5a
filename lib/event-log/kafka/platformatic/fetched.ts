import { createAbortedFilter } from "../aborted-transactions.ts";
import { type Fetched } from "../../consumer/partition-reader.ts";
import { type ReceivedRecord, type TopicPartition } from "../../log.ts";
import { missingOffsets } from "../../missing-offsets.ts";
import { readBatches } from "./batch-reader.ts";
import { type FetchedPartition } from "./fetch.ts";

/**
 * Converts one partition of a Fetch response, dropping control records and aborted transactions. Returns undefined if
 * it has no batches.
 */
export function toFetched(
  of: TopicPartition,
  from: bigint,
  { bytes, abortedTransactions, highWatermark: end }: FetchedPartition,
): Fetched | undefined {
  const batches = readBatches(bytes, of);
  const last = batches.at(-1);
  if (last === undefined) return undefined;
  const isAborted = createAbortedFilter(abortedTransactions);
  const records: ReceivedRecord[] = [];
  const offsets: bigint[] = [];
  for (const { isControl, isTransactional, producerId, lastOffset, records: batch } of batches) {
    const key = isControl ? batch[0]?.key : undefined;
    const inAbortedTransaction = isAborted({
      producerId,
      offset: lastOffset,
      marker: key && Buffer.from(key),
    });
    const isHidden = isControl || (isTransactional && inAbortedTransaction);
    for (const record of batch) {
      // A batch may start before the requested offset.
      if (record.offset < from) continue;
      offsets.push(record.offset);
      if (!isHidden) records.push(record);
    }
  }
  const next = last.lastOffset + 1n;
  return { from, next, end, records, compacted: missingOffsets({ from, to: next }, offsets) };
}
