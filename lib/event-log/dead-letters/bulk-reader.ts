import { type DeadLetter, decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";

import {
  isOutOfRange,
  isBeforeLogStart,
  isLogGone,
  type LogStarts,
  readDeadLetter,
  type DeadLetterLookup,
} from "./reader.ts";
import { type Admin, type FetchedRecords, type ReceivedRecord } from "../log.ts";
import { type Topic } from "../topics.ts";

/** Reads many dead letters, each once. It needs few fetches if they are read roughly in the order they were written. */
export interface DeadLetterBulkReader {
  /**
   * Reads a dead letter, or returns undefined if the log no longer keeps it. If the known position has been deleted, the
   * topic is not searched, because the index holds the latest position. Rejects with an EventLogError if the log
   * does not respond.
   */
  read(lookup: DeadLetterLookup): Promise<Result<DeadLetter> | undefined>;
}

/** Every record of a partition in the offset range [from, next). */
interface CachedFetch {
  readonly from: bigint;
  readonly next: bigint;
  readonly records: ReadonlyMap<bigint, ReceivedRecord>;
}

const FETCH_BYTES = 1_048_576;

/**
 * Creates a bulk reader. It caches the last fetch of each partition: about 1 MiB, or one record batch if that is
 * larger.
 */
export function createDeadLetterBulkReader(
  admin: Pick<Admin, "readFrom" | "readAt" | "findByKey" | "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name" | "partitions">,
): DeadLetterBulkReader {
  const cache = new Map<number, CachedFetch>();
  const starts: LogStarts = new Map();
  return {
    async read(lookup) {
      const { letterPosition: position } = lookup;
      if (position === undefined || position.topic !== topic.name)
        return readDeadLetter(admin, topic, lookup, starts);
      if (isBeforeLogStart(position, starts)) return undefined;
      let cached = cache.get(position.partition);
      if (cached === undefined || position.offset < cached.from || position.offset >= cached.next) {
        let fetched: FetchedRecords | undefined;
        try {
          fetched = await admin.readFrom(position, position.offset, FETCH_BYTES);
        } catch (error) {
          if (await isLogGone(admin, topic, position, starts)) return undefined;
          throw error;
        }
        if (fetched === undefined) {
          // Rejects if the record still exists but is blocked by an open transaction.
          await admin.readAt(position, position.offset);
          await isOutOfRange(admin, position, starts);
          return undefined;
        }
        const records = new Map(fetched.records.map((record) => [record.offset, record]));
        cached = { from: position.offset, next: fetched.next, records };
        cache.set(position.partition, cached);
      }
      const record = cached.records.get(position.offset);
      const key = Buffer.from(encodeUtf8(deadLetterId(lookup.group, lookup)));
      // Compaction kept a later copy.
      if (record?.key == null || !key.equals(record.key))
        return readDeadLetter(admin, topic, { ...lookup, letterPosition: undefined });
      return decodeDeadLetter(record.value ?? new Uint8Array());
    },
  };
}
