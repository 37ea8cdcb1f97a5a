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
import { type Admin, type FetchedRecords, type ReceivedRecord } from "../ports.ts";
import { type Topic } from "../admin/topics.ts";

/** Reads many letters, each once: about in the order in which they were written, so that few fetches bring them all. */
export interface DeadLetterBulkReader {
  /**
   * Reads a letter. undefined where the dead-letter topic has it no longer: where the place that is known has left the log,
   * no other is searched for, since the index names the latest one. Rejects with a KafkaError where the brokers do not answer.
   */
  read(lookup: DeadLetterLookup): Promise<Result<DeadLetter> | undefined>;
}

/** What a fetch brought: every record of the partition from `from` until before `next`. */
interface CachedFetch {
  readonly from: bigint;
  readonly next: bigint;
  readonly records: ReadonlyMap<bigint, ReceivedRecord>;
}

const FETCH_BYTES = 1_048_576;

/** A feed; it holds what the last fetch of each partition brought, about 1 MiB, or a single record batch. */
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
          // Rejects where it is held back, by an open transaction, and not gone.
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
      // Compaction has kept a later copy.
      if (record?.key == null || !key.equals(record.key))
        return readDeadLetter(admin, topic, { ...lookup, letterPosition: undefined });
      return decodeDeadLetter(record.value ?? new Uint8Array());
    },
  };
}
