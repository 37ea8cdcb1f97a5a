import { ACCEPT_TIME, acceptTimeOf, AGE_FROM } from "../accept-time.ts";
import { type DeadLetterIdentity, formatDeadLetterName, parseDeadLetterName } from "./name.ts";
import { type DeadLetter } from "./dead-letter.ts";
import { type RecordHeader } from "../cloudevents/kafka-binary.ts";
import { partitionForKey } from "../partition-key.ts";
import { ownEventsTopics } from "../postgres-topics.ts";
import { BATCH_OVERHEAD, recordSize } from "../record-size.ts";
import { type Result } from "../reason.ts";
import { timestampFrom, toMicrosWithin } from "../encoding/timestamp.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

/** The header that holds, in decimal, how many times a record has been replayed. */
export const REPLAY_ATTEMPT = "weir-replay-attempt";
/** The header that names the dead letter a record was replayed from. */
export const REPLAY_OF = "weir-replay-of";

/** Returns the dead letter that a record says it was replayed from. */
export function replayedFrom(headers: readonly RecordHeader[]): DeadLetterIdentity | undefined {
  const value = headers.find(([name]) => name === REPLAY_OF)?.[1];
  const parsed = value && parseDeadLetterName(decodeUtf8(value) ?? "");
  return parsed?.ok ? parsed.value : undefined;
}

/** The maximum number of replays. A record that has failed four times needs an operator. */
export const REPLAY_BUDGET = 3;

/** What the dead-letter index stores about the failed record. */
export interface IndexedRecord {
  /** The record's timestamp in microseconds since 1970, clamped to the supported range. */
  readonly recordTime: bigint;
  /** The size of its value in bytes; undefined if it has no value. */
  readonly valueSize: number | undefined;
  /** The first bytes of its value. */
  readonly preview: Uint8Array;
}

/**
 * Whether a dead letter matches its index row in timestamp, size and first bytes. Anyone with write access to the
 * dead-letter topic can forge a dead letter under any name, but only workers write the index.
 */
export function matchesIndexedRecord({ value, timestamp }: DeadLetter, known: IndexedRecord): boolean {
  return (
    value?.length === known.valueSize &&
    toMicrosWithin(timestamp) === known.recordTime &&
    beginsWith(value, known.preview)
  );
}

/** A plain loop, because `every` is much slower here. */
function beginsWith(bytes: Uint8Array | null, start: Uint8Array): boolean {
  for (let at = 0; at < start.length; at += 1) if (bytes?.[at] !== start[at]) return false;
  return true;
}

/** The index row of a dead letter that was selected for replay. */
export interface ReplayCandidate extends DeadLetterIdentity, IndexedRecord {
  /** The replay attempt that failed; 0 for the original record. */
  readonly attempt: number;
  /** How many times this dead letter has been replayed. */
  readonly replays: number;
}

/** The group and topic that this installation owns. Replays are published only there. */
export interface ReplayOwner {
  readonly group: string;
  /** The topic that the group consumes. */
  readonly topic: string;
  readonly partitions: number;
  /** The topic's size limit for a record batch, in bytes. */
  readonly maxMessageBytes: number;
}

/** The planned action for a candidate. */
export type ReplayPlan =
  /** `attempt` numbers the replays of the record, starting at 1. */
  { readonly action: "REPLAY"; readonly attempt: number } | NotReplayable;

/** The plan for a candidate that is skipped. */
export interface NotReplayable {
  readonly action: "UNDECODABLE" | "FOREIGN_TOPIC" | "BUDGET_EXHAUSTED" | "TOO_LARGE";
  /** A human-readable explanation. */
  readonly why: string;
}

/** Plans from the index row alone. Returns undefined if the dead letter has to be read first. */
export function planByIndex(candidate: ReplayCandidate, owner: ReplayOwner): NotReplayable | undefined {
  const { group, topic } = candidate;
  if (group === "") {
    const why = "It is a record in the dead-letter topic that is not a Weir dead letter.";
    return { action: "UNDECODABLE", why };
  }
  if (!isOwn(group, topic, owner)) return foreign(group, topic, owner);
  const attempt = nextAttempt(candidate);
  if (attempt > REPLAY_BUDGET) {
    const why = `The record has been replayed ${attempt - 1} times; the limit is ${REPLAY_BUDGET}.`;
    return { action: "BUDGET_EXHAUSTED", why };
  }
  return undefined;
}

/**
 * Plans a replay after reading the dead letter; `letter` is undefined if it is no longer in the topic. Its origin must
 * match the index, so that a forged record cannot choose where a replay is published.
 */
export function planReplay(
  candidate: ReplayCandidate,
  letter: Result<DeadLetter> | undefined,
  owner: ReplayOwner,
): ReplayPlan {
  const known = planByIndex(candidate, owner);
  if (known !== undefined) return known;
  if (letter === undefined) {
    return { action: "UNDECODABLE", why: "The dead letter is no longer in the dead-letter topic." };
  }
  if (!letter.ok) {
    return {
      action: "UNDECODABLE",
      why: `The dead letter cannot be decoded: ${letter.violations[0].description}`,
    };
  }
  const { group, position } = letter.value;
  if (!isOwn(group, position.topic, owner)) return foreign(group, position.topic, owner);
  if (position.partition !== candidate.partition || position.offset !== candidate.offset) {
    const why = `The dead letter belongs to a different record: ${formatDeadLetterName({ group, ...position })}.`;
    return { action: "UNDECODABLE", why };
  }
  if (!matchesIndexedRecord(letter.value, candidate)) {
    const why = "The record under this name in the dead-letter topic does not match the index.";
    return { action: "UNDECODABLE", why };
  }
  const attempt = nextAttempt(candidate);
  const size = recordSize(toReplayRecord(letter.value, attempt, owner, 0)) + BATCH_OVERHEAD;
  if (size > owner.maxMessageBytes) {
    const why = `With replay headers the record is ${size} bytes, but the limit of topic ${owner.topic} is ${owner.maxMessageBytes}.`;
    return { action: "TOO_LARGE", why };
  }
  return { action: "REPLAY", attempt };
}

function nextAttempt({ attempt, replays }: ReplayCandidate): number {
  return attempt + replays + 1;
}

function isOwn(group: string, topic: string, owner: ReplayOwner): boolean {
  return group === owner.group && ownEventsTopics(owner.topic).includes(topic);
}

function foreign(group: string, topic: string, owner: ReplayOwner): NotReplayable {
  const why =
    `The record is from topic ${topic} and group ${group}. This server replays only dead letters ` +
    `from topic ${owner.topic} and group ${owner.group}.`;
  return { action: "FOREIGN_TOPIC", why };
}

/**
 * Reorders steps so that each partition's records are in offset order, keeping the interleaving of partitions. Time
 * order is not enough: within a batch, undecodable records are dead-lettered before those that PostgreSQL rejects.
 */
export function inReplayOrder<T extends { readonly letter: DeadLetterIdentity }>(steps: readonly T[]): T[] {
  const keyOf = ({ letter: { topic, partition } }: T): string => `${topic}/${partition}`;
  const queues = Map.groupBy(steps, keyOf);
  for (const queue of queues.values()) queue.sort((a, b) => (a.letter.offset < b.letter.offset ? -1 : 1));
  return steps.map((step) => queues.get(keyOf(step))!.shift()!);
}

/** A record to publish again. */
export interface ReplayRecord {
  readonly partition: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

/**
 * Builds the record to republish: the original key, value and headers, with new replay headers. If it has no
 * accept-time header, one is added from its original timestamp; otherwise an event without a time would get a new
 * identity from the replay's timestamp. The partition is chosen by key, or is the original one if there is no key.
 *
 * @param now in milliseconds since 1970. It does not affect the record's size.
 */
export function toReplayRecord(
  letter: DeadLetter,
  attempt: number,
  owner: ReplayOwner,
  now: number,
): ReplayRecord {
  const { group, position, key, value, headers, timestamp } = letter;
  const own = headers.filter(([name]) => ![REPLAY_ATTEMPT, REPLAY_OF, AGE_FROM].includes(name));
  return {
    partition: key === null ? position.partition % owner.partitions : partitionForKey(key, owner.partitions),
    key,
    value,
    headers: [
      // The first header with a name wins, so this must precede an invalid one.
      ...(acceptTimeOf(headers) === undefined ? [acceptTimeHeader(timestamp)] : []),
      ...own,
      [REPLAY_ATTEMPT, encodeUtf8(String(attempt))],
      [REPLAY_OF, encodeUtf8(formatDeadLetterName({ group, ...position }))],
      [AGE_FROM, encodeUtf8(new Date(now).toISOString())],
    ],
  };
}

function acceptTimeHeader(millis: number): RecordHeader {
  const seconds = Math.floor(millis / 1_000);
  return [ACCEPT_TIME, encodeUtf8(timestampFrom(seconds, (millis - seconds * 1_000) * 1_000_000).text)];
}
