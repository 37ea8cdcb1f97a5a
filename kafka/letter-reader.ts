import { type DeadLetter, decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { partitionFor } from "#core/partition-key.ts";
import { type ReplayOwner, toReplayRecord } from "#core/dead-letters/replay.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";

import { type Admin, type OutgoingRecord, type ReceivedRecord } from "./ports.ts";
import { type Topic } from "./topics.ts";

/** What is known of a letter that is to be read. */
export interface SoughtLetter extends LogPosition {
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
const CLOCK_DIFFERENCE_MS = 60_000;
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
export async function readLetter(
  admin: Pick<Admin, "readAt" | "findByKey" | "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name" | "partitions">,
  sought: SoughtLetter,
  starts: LogStarts = new Map(),
): Promise<Result<DeadLetter> | undefined> {
  const id = deadLetterId(sought.group, sought);
  const key = Buffer.from(encodeUtf8(id));
  const { letterPosition: place } = sought;
  if (place !== undefined && hasLeft(place, starts)) return undefined;
  let there: ReceivedRecord | undefined;
  if (place !== undefined) {
    try {
      there = await admin.readAt(place, place.offset);
    } catch (error) {
      if (await isLogGone(admin, topic, place, starts)) return undefined;
      throw error;
    }
    if (there === undefined && (await findStart(admin, place, starts))) return undefined;
  }
  const found =
    there?.key && key.equals(there.key)
      ? there
      : await admin.findByKey({ topic: topic.name, partition: partitionFor(id, topic.partitions) }, key, {
          since: Math.max(0, sought.writtenAt - CLOCK_DIFFERENCE_MS),
          maxRecords: MAX_SEARCHED,
        });
  return found && toLetter(found);
}

/** Whether a place lies before the start of its log, by what is known. */
export function hasLeft({ topic, partition, offset }: LogPosition, starts: LogStarts): boolean {
  return offset < (starts.get(`${topic}/${partition}`) ?? 0n);
}

/** Whether there is no log any more that a place which could not be read was on: nothing there can be read, now or later. Notes it. */
export async function isLogGone(
  admin: Pick<Admin, "logRanges" | "hasTopic">,
  topic: Pick<Topic, "name">,
  place: LogPosition,
  starts: LogStarts,
): Promise<boolean> {
  // The topic had another name and was deleted since, or it was made anew with fewer partitions.
  const isGone =
    (place.topic !== topic.name && !(await admin.hasTopic(place.topic))) ||
    !(await admin.logRanges(place.topic)).has(place.partition);
  if (isGone) starts.set(`${place.topic}/${place.partition}`, 2n ** 63n);
  return isGone;
}

/** Notes where the log of a place that has no record begins now; answers whether the place is not on it. */
export async function findStart(
  admin: Pick<Admin, "logRanges">,
  { topic, partition, offset }: LogPosition,
  starts: LogStarts,
): Promise<boolean> {
  const range = (await admin.logRanges(topic)).get(partition);
  if (range === undefined) return true;
  starts.set(`${topic}/${partition}`, range.start);
  return offset < range.start || offset >= range.end;
}

function toLetter({ value }: ReceivedRecord): Result<DeadLetter> {
  return decodeDeadLetter(value ?? new Uint8Array());
}

/**
 * The record of a letter, to be published again to the topic of its owner. It keeps its timestamp, unless the log would
 * soon drop it for its age: then half of the topic's retention is left to it. (When its event was accepted, a header says.)
 */
export function replayRecord(
  letter: DeadLetter,
  attempt: number,
  owner: ReplayOwner,
  retentionMs: number,
): OutgoingRecord {
  return {
    topic: owner.topic,
    ...toReplayRecord(letter, attempt, owner),
    timestamp: Math.max(letter.timestamp, Math.ceil(Date.now() - retentionMs / 2)),
  };
}
