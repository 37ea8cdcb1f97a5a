import { type DeadLetter, decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { partitionFor } from "#core/partition-key.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";

import { type Admin, type ReceivedRecord } from "../log.ts";
import { type Topic } from "../topics.ts";

/** Identifies a dead letter to read. Topic, partition and offset are those of the failed record. */
export interface DeadLetterLookup extends LogPosition {
  /** The consumer group that failed to process the record. */
  readonly group: string;
  /** The position in the dead-letter topic, if known. */
  readonly letterPosition: LogPosition | undefined;
  /** Roughly when it was written, in microseconds since 1970. */
  readonly time: bigint;
}

/**
 * Caches log start offsets seen on failed lookups. The key includes the topic, because the configured name may have
 * changed.
 */
export type LogStarts = Map<string, bigint>;

/** How much older than its indexed time a dead letter's record may be, in milliseconds. */
const CLOCK_SKEW_MS = 60_000;
/** The maximum number of records to scan when searching by key. */
const MAX_SEARCHED = 20_000;

/**
 * Reads a dead letter at its known position. If the position is unknown or compaction kept a later copy, searches its
 * partition by key, scanning at most 20,000 records from its write time.
 *
 * Returns undefined if it is not found or the known position was deleted (the index holds the latest position).
 * Rejects with an EventLogError if the log does not respond.
 *
 * @param starts Reuse this across calls to avoid one request per deleted dead letter.
 */
export async function readDeadLetter(
  admin: Pick<Admin, "readAt" | "findByKey" | "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name" | "partitions">,
  lookup: DeadLetterLookup,
  starts: LogStarts = new Map(),
): Promise<Result<DeadLetter> | undefined> {
  const id = deadLetterId(lookup.group, lookup);
  const key = Buffer.from(encodeUtf8(id));
  const { letterPosition: position } = lookup;
  if (position !== undefined && isBeforeLogStart(position, starts)) return undefined;
  // `weir log move` has deleted that topic, and Kafka would reject its name.
  if (position?.topic === POSTGRES_TOPICS.deadLetters && topic.name !== position.topic) return undefined;
  let atPosition: ReceivedRecord | undefined;
  if (position !== undefined) {
    try {
      atPosition = await admin.readAt(position, position.offset);
    } catch (error) {
      if (await isLogGone(admin, topic, position, starts)) return undefined;
      throw error;
    }
    if (atPosition === undefined && (await isOutOfRange(admin, position, starts))) return undefined;
  }
  // Compaction works within a partition, and the key maps to another one once the topic has gained partitions.
  const partition = position?.topic === topic.name ? position.partition : partitionFor(id, topic.partitions);
  const found =
    atPosition?.key && key.equals(atPosition.key)
      ? atPosition
      : await admin.findByKey({ topic: topic.name, partition }, key, {
          since: Math.max(0, Number(lookup.time / 1_000n) - CLOCK_SKEW_MS),
          maxRecords: MAX_SEARCHED,
        });
  return found && decodeDeadLetter(found.value ?? new Uint8Array());
}

/** Whether a position is before the cached start of its log. */
export function isBeforeLogStart({ topic, partition, offset }: LogPosition, starts: LogStarts): boolean {
  return offset < (starts.get(`${topic}/${partition}`) ?? 0n);
}

/**
 * Whether the position's topic or partition no longer exists, which makes it permanently unreadable. Caches a true
 * result.
 */
export async function isLogGone(
  admin: Pick<Admin, "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name">,
  position: LogPosition,
  starts: LogStarts,
): Promise<boolean> {
  // Either a previously configured topic was deleted, or the topic was recreated with fewer partitions.
  const isGone =
    (position.topic !== topic.name && !(await admin.hasTopic(position.topic))) ||
    !(await admin.logRanges(position.topic)).has(position.partition);
  if (isGone) starts.set(`${position.topic}/${position.partition}`, 2n ** 63n);
  return isGone;
}

/** Whether the position is outside its partition's offset range. Caches the log start offset. */
export async function isOutOfRange(
  admin: Pick<Admin, "logRanges">,
  { topic, partition, offset }: LogPosition,
  starts: LogStarts,
): Promise<boolean> {
  const range = (await admin.logRanges(topic)).get(partition);
  if (range === undefined) return true;
  starts.set(`${topic}/${partition}`, range.start);
  return offset < range.start || offset >= range.end;
}
