import { Code, type ConnectError, type ServiceImpl } from "@connectrpc/connect";

import { parseDeadLetterName } from "#core/dead-letters/name.ts";
import { quote } from "#core/violations.ts";
import { matchesIndexedRecord } from "#core/dead-letters/replay.ts";
import { replayNameOf } from "#event-log/dead-letters/conflicts.ts";
import { orCopy } from "#event-log/dead-letters/copies.ts";
import { readDeadLetter } from "#event-log/dead-letters/reader.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import { type DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";
import {
  findDeadLetters,
  type IndexedDeadLetter,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";

import { readSelection } from "./selection.ts";
import { type RecordParts, toDeadLetterMessage } from "./mappers.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readPageSize } from "../rpc/fields/pages.ts";
import { type DeadLetterOptions } from "./options.ts";
import { createRedrives } from "./redrives.ts";
import { createReplay } from "./replay.ts";
import { createResolve } from "./resolve.ts";

/**
 * Implements weir.admin.v1.DeadLetterAdminService. The index is in PostgreSQL and the dead letters themselves are in
 * the log, with a copy in PostgreSQL while they are unresolved.
 */
export function createDeadLetterAdmin(
  options: DeadLetterOptions,
): ServiceImpl<typeof DeadLetterAdminService> {
  const { db, withPermit, owner, letters } = options;
  const redrives = createRedrives(options);
  return {
    getDeadLetterDepth: ({ topic }, context) =>
      withPermit(context, () => depth(options, topic === "" ? owner.topic : topic)),

    async listDeadLetters({ filter, reason, pageSize, pageToken, unresolved }, context) {
      const fields = createRequestFields();
      const limit = readPageSize(pageSize, fields);
      const selection = readSelection({ filter, reason, pageToken, unresolved }, "newest", fields);
      fields.throwIfInvalid();
      return withPermit(context, async () => {
        const until = performance.now() + options.scanMs;
        const page = await selectDeadLetters(db, {
          ...selection.value,
          group: owner.group,
          letterTopic: unresolved ? undefined : letters.name,
          unresolved,
          limit,
          until,
        });
        return {
          deadLetters: page.deadLetters.map((letter) => toDeadLetterMessage(letter)),
          scanned: BigInt(page.scanned),
          truncated: page.truncated,
          nextPageToken: selection.tokenAfter(page.next),
        };
      });
    },

    async getDeadLetter({ name }, context) {
      const identity = valueOf(parseDeadLetterName(name));
      return withPermit(context, async () => {
        const [letter] = await findDeadLetters(db, [identity]);
        if (letter === undefined) throw notFound(name);
        const record = await recordOf(options, letter);
        if (typeof record === "string") throw goneFromTopic(letter, record);
        return { deadLetter: toDeadLetterMessage(letter, record) };
      });
    },

    replayDeadLetters: createReplay(options),
    resolveDeadLetters: createResolve(options),
    ...redrives,
  };
}

async function depth({ db, admin, owner, letters }: DeadLetterOptions, topic: string) {
  const isKnown = !topic.includes("\0");
  const counted = isKnown
    ? await countDeadLetters(
        db,
        { group: owner.group, topic, letterTopic: letters.name },
        { isEventsTopic: topic === owner.topic },
      )
    : { partitions: [], foreign: 0n };
  if (topic !== owner.topic && counted.partitions.length === 0) {
    throw toConnectError({
      code: Code.NotFound,
      reason: "DEAD_LETTER_NOT_FOUND",
      message: `The topic ${quote(topic)} has no dead letters. The events topic is ${owner.topic}.`,
    });
  }
  const byPartition = new Map(counted.partitions.map((each) => [each.partition, each]));
  const listed =
    topic === owner.topic
      ? [
          ...new Set([
            ...Array.from({ length: owner.partitions }, (_, index) => index),
            ...byPartition.keys(),
          ]),
        ]
      : [...byPartition.keys()];
  const partitions = listed.map((partition) => {
    const { deadLetters: count = 0n, replayed = 0n, unresolved = 0n } = byPartition.get(partition) ?? {};
    return { partition, deadLetters: count, replayed, unresolved };
  });
  const letterTopicRecords = await countRecords(admin, letters.name);
  return {
    topic,
    partitions,
    total: partitions.reduce((sum, { deadLetters }) => sum + deadLetters, 0n),
    replayed: partitions.reduce((sum, { replayed }) => sum + replayed, 0n),
    unresolved: partitions.reduce((sum, { unresolved }) => sum + unresolved, 0n),
    foreign: counted.foreign,
    letterTopic: letters.name,
    ...(letterTopicRecords !== undefined && { letterTopicRecords }),
  };
}

async function countRecords(admin: Pick<Admin, "logRanges">, topic: string): Promise<bigint | undefined> {
  try {
    const ranges = await admin.logRanges(topic);
    return [...ranges.values()].reduce((sum, { start, end }) => sum + end - start, 0n);
  } catch (error) {
    if (error instanceof EventLogError) return undefined;
    throw error;
  }
}

/** Returns a dead letter's record, or the reason why it is unavailable. */
async function recordOf(
  { db, admin, letters: topic }: DeadLetterOptions,
  letter: IndexedDeadLetter,
): Promise<RecordParts | string> {
  const gone = `it is no longer in the topic ${topic.name}`;
  if (letter.group === "") return (await admin.readAt(letter, letter.offset)) ?? gone;
  const read = await orCopy(db.pool, letter, await readDeadLetter(admin, topic, letter));
  if (read === undefined) return gone;
  if (!read.ok) return `it cannot be decoded: ${read.violations[0].description}`;
  if (!matchesIndexedRecord(read.value, letter)) return `${topic.name} has a different record under its name`;
  return { ...read.value, replayEvent: letter.reason === "CONFLICT" ? replayNameOf(read.value) : undefined };
}

function notFound(name: string): ConnectError {
  return toConnectError({
    code: Code.NotFound,
    reason: "DEAD_LETTER_NOT_FOUND",
    message: `The dead letter ${quote(name)} was not found.`,
  });
}

function goneFromTopic(letter: IndexedDeadLetter, why: string): ConnectError {
  const { reason, time, attempt, replays, letterPosition: position } = letter;
  return toConnectError({
    code: Code.NotFound,
    reason: "DEAD_LETTER_NOT_FOUND",
    message: `This dead letter is in the index, but ${why}. See the error metadata or ListDeadLetters for the indexed fields.`,
    metadata: {
      ...(reason !== "" && { reason }),
      time: new Date(Number(time / 1_000n)).toISOString(),
      attempt: String(attempt),
      replays: String(replays),
      ...(position && { letter: `${position.topic}/${position.partition}/${position.offset}` }),
    },
  });
}
