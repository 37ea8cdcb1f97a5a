import { type DeadLetter, decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { partitionFor } from "#core/partition-key.ts";
import { type ReplayOwner, toReplayRecord } from "#core/dead-letters/replay.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";

import { type Admin, type OutgoingRecord, type ReceivedRecord } from "../ports.ts";
import { type Topic } from "../admin/topics.ts";

/** What is known of a letter that is to be read. */
export interface DeadLetterLookup extends LogPosition {
  /** The group that failed on the record, whose place is topic, partition and offset. */
  readonly group: string;
  /** Where the letter is, where that is known. */
  readonly letterPosition: LogPosition | undefined;
  /** When it was written, about, in milliseconds since 1970. */
  readonly writtenAt: number;
}

/** Where the log of a partition began when a letter was last looked for there in vain: by the topic, which may have had another name, and partition. */
export type LogStarts = Map<string, bigint>;

/** How long before the time that the index has for a letter its record may have been written, in milliseconds. */
const CLOCK_SKEW_MS = 60_000;
/** How many records are looked at for a letter that is not where it was. */
const MAX_SEARCHED = 20_000;

/**
 * Reads a letter from the dead-letter topic: where it is, and where it is not there (its place is not known, or compaction
 * has kept a second copy), by its key among the records of its partition from its time on, 20,000 of them at most.
 * undefined where it is not found, or the place that is known has left the log: the index names the latest one. Rejects with a KafkaError
 * where the brokers do not answer.
 *
 * @param starts kept from one call to the next, it spares asking for each of many letters that have left the log.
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
  const found =
    atPosition?.key && key.equals(atPosition.key)
      ? atPosition
      : await admin.findByKey({ topic: topic.name, partition: partitionFor(id, topic.partitions) }, key, {
          since: Math.max(0, lookup.writtenAt - CLOCK_SKEW_MS),
          maxRecords: MAX_SEARCHED,
        });
  return found && toDeadLetter(found);
}

/** Whether a place lies before the start of its log, by what is known. */
export function isBeforeLogStart({ topic, partition, offset }: LogPosition, starts: LogStarts): boolean {
  return offset < (starts.get(`${topic}/${partition}`) ?? 0n);
}

/** Whether there is no log any more that a place which could not be read was on: nothing there can be read, now or later. Notes it. */
export async function isLogGone(
  admin: Pick<Admin, "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name">,
  position: LogPosition,
  starts: LogStarts,
): Promise<boolean> {
  // The topic had another name and was deleted since, or it was made anew with fewer partitions.
  const isGone =
    (position.topic !== topic.name && !(await admin.hasTopic(position.topic))) ||
    !(await admin.logRanges(position.topic)).has(position.partition);
  if (isGone) starts.set(`${position.topic}/${position.partition}`, 2n ** 63n);
  return isGone;
}

/** Notes where the log of a place that has no record begins now; answers whether the place is not on it. */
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

function toDeadLetter({ value }: ReceivedRecord): Result<DeadLetter> {
  return decodeDeadLetter(value ?? new Uint8Array());
}

/**
 * The record of a letter, to be published again to the topic of its owner. It keeps its timestamp, unless the log would
 * soon drop it for its age: then half of the topic's retention is left to it. (When its event was accepted, a header says.)
 */
export function replayRecord(
  deadLetter: DeadLetter,
  attempt: number,
  owner: ReplayOwner,
  retentionMs: number,
): OutgoingRecord {
  return {
    topic: owner.topic,
    ...toReplayRecord(deadLetter, attempt, owner),
    timestamp: Math.max(deadLetter.timestamp, Math.ceil(Date.now() - retentionMs / 2)),
  };
}
