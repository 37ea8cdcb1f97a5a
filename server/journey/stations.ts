import { type MessageInitShape } from "@bufbuild/protobuf";
import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { formatEventName } from "#core/event-name.ts";
import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { type StationSchema } from "#gen/weir/v1/search_pb.ts";
import { type DeadLetterFact, type SkipFact } from "#postgres/journey/facts.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Facts, isOfConflict, positionKey } from "./facts.ts";

/** One step of a journey, as a protobuf message. */
export type Station = MessageInitShape<typeof StationSchema>;

/** When a record was accepted, and from whom. */
export interface Acceptance {
  readonly position: LogPosition;
  /** Microseconds since 1970. */
  readonly time: bigint;
  readonly principal: string;
}

/** The acceptance of the record that carried an event. */
export function acceptanceOf({ position, acceptTime, principal }: StoredEvent): Acceptance {
  return { position, time: BigInt(acceptTime) * 1_000n, principal };
}

/** A position that the consumer skipped without reading a record. */
export type Skipped = SkipFact & { readonly position: LogPosition };

/** Everything known about one event. */
export interface Known {
  readonly facts: Facts;
  /** Acceptances known only from the log or from a kept event. */
  readonly accepted: readonly Acceptance[];
  readonly skips: readonly Skipped[];
}

/** A sort key: the time, with the length of the chain of causes as a tie-breaker. */
interface SortKey {
  readonly time: bigint;
  readonly depth: number;
}

const EARLIEST: SortKey = { time: -(2n ** 63n), depth: 0 };

/** Lists the stations by time, but never puts an effect before its cause, even if clocks disagree. */
export function stationsOf({ facts, accepted, skips }: Known): Station[] {
  const { stored, duplicates, deadLetters, replays } = facts;
  const found: { readonly station: Station; readonly sortKey: SortKey }[] = [];
  const add = (
    sortKey: SortKey,
    position: LogPosition | undefined,
    station: NonNullable<Station["station"]>,
    time: bigint | undefined,
  ): void => {
    const message: Station = { station };
    if (time !== undefined) message.time = fromMicros(time);
    if (position !== undefined) message.position = toPosition(position);
    found.push({ station: message, sortKey });
  };
  const acceptances = acceptancesOf(facts, accepted);
  const sortKeys = createSortKeys(facts, acceptances);

  for (const { position, time, principal } of acceptances.values())
    add(at(time), position, { case: "accepted", value: { principal } }, time);
  for (const [posKey, { event, storedAt }] of stored)
    add(sortKeys.outcome(posKey), event.position, { case: "stored", value: {} }, storedAt);
  const firstStored = latest([...stored.keys()].map((posKey) => sortKeys.outcome(posKey)));
  for (const [posKey, { source, position, recordedAt, differs, first }] of duplicates) {
    const sortKey = after(firstStored, after(sortKeys.outcome(posKey), at(recordedAt)));
    const named = first && {
      firstEvent: formatEventName(source, first.id),
      firstTime: fromMicros(first.eventTime),
    };
    add(sortKey, position, { case: "duplicate", value: { differs, ...named } }, recordedAt);
  }
  for (const [posKey, { deadLetter, reason, detail, attempt, time }] of deadLetters) {
    const value = { deadLetter: formatDeadLetterName(deadLetter), reason, detail, attempt };
    add(sortKeys.deadLettered(posKey), deadLetter, { case: "deadLettered", value }, time);
  }
  for (const [posKey, { deadLetter, dismissal }] of deadLetters) {
    if (dismissal === undefined) continue;
    const { time, principal } = dismissal;
    const value = { deadLetter: formatDeadLetterName(deadLetter), principal };
    add(after(sortKeys.deadLettered(posKey), at(time)), deadLetter, { case: "dismissed", value }, time);
  }
  for (const [posKey, { deadLetter, attempt, principal, cause, position, time }] of replays) {
    const value = { deadLetter: formatDeadLetterName(deadLetter), attempt, principal, cause };
    add(sortKeys.replay(posKey), position, { case: "replayed", value }, time);
  }
  for (const [posKey, deadLetter] of deadLetters) {
    for (const time of unrecordedReplays(facts, deadLetter)) {
      const sortKey = after(sortKeys.deadLettered(posKey), time === undefined ? undefined : at(time));
      const value = { deadLetter: formatDeadLetterName(deadLetter.deadLetter) };
      add(sortKey, undefined, { case: "replayed", value }, time);
    }
  }
  for (const { position, recordedAt, kind, from, to } of skips) {
    const value = { kind, fromOffset: from, toOffset: to };
    const posKey = positionKey(position);
    const sortKey = after(sortKeys.origin(posKey), at(recordedAt));
    add(sortKey, position, { case: "skipped", value }, recordedAt);
  }
  return found.toSorted((a, b) => compare(a.sortKey, b.sortKey)).map(({ station }) => station);
}

/** Acceptances by position. A replayed record does not count as a new acceptance, even if its replay row is missing. */
function acceptancesOf(
  { stored, deadLetters, replays }: Facts,
  fromLog: readonly Acceptance[],
): ReadonlyMap<string, Acceptance> {
  const found = new Map<string, Acceptance>();
  for (const [posKey, { deadLetter, recordTime, principal, attempt }] of deadLetters)
    if (attempt === 0 && !replays.has(posKey))
      found.set(posKey, { position: deadLetter, time: recordTime, principal });
  // A conflict is never stored under this name, and can have been accepted together with the event that is.
  const deadLetterTimes = new Set(
    [...found].flatMap(([posKey, { time }]) => (isOfConflict(deadLetters.get(posKey)) ? [] : time)),
  );
  for (const [posKey, { event }] of stored) {
    const { position, principal } = event;
    const time = BigInt(event.acceptTime) * 1_000n;
    if (!replays.has(posKey) && !deadLetterTimes.has(time)) found.set(posKey, { position, time, principal });
  }
  for (const each of fromLog) {
    const posKey = positionKey(each.position);
    if (!replays.has(posKey) && !found.has(posKey)) found.set(posKey, each);
  }
  return found;
}

/**
 * The times of replays that the dead letter counts but that have no replay row. Only the last replay's time is known.
 */
function unrecordedReplays({ replays }: Facts, { deadLetter, replays: count, lastReplay }: DeadLetterFact) {
  const recorded = [...replays.values()].filter(
    (each) => positionKey(each.deadLetter) === positionKey(deadLetter),
  );
  const missing = Array<bigint | undefined>(Math.max(0, count - recorded.length)).fill(undefined);
  if (missing.length > 0 && !recorded.some(({ time }) => time === lastReplay)) missing[0] = lastReplay;
  return missing;
}

interface SortKeys {
  /** The acceptance or replay that put the record at this position. */
  origin(posKey: string): SortKey;
  /** When the record at this position was dead-lettered. */
  deadLettered(posKey: string): SortKey;
  /** The record's final outcome. After a consumer restart, a dead-lettered record may be read again and stored. */
  outcome(posKey: string): SortKey;
  /** The replay that put the record at this position. */
  replay(posKey: string): SortKey;
}

function createSortKeys(
  { stored, deadLetters, replays }: Facts,
  acceptances: ReadonlyMap<string, Acceptance>,
): SortKeys {
  // After a topic is recreated, replays may form a cycle.
  const visiting = new Set<string>();
  const replay = (posKey: string): SortKey => {
    const fact = replays.get(posKey);
    if (fact === undefined || visiting.has(posKey)) return EARLIEST;
    visiting.add(posKey);
    const sortKey = after(deadLettered(positionKey(fact.deadLetter)), at(fact.time));
    visiting.delete(posKey);
    return sortKey;
  };
  const origin = (posKey: string): SortKey => {
    const accepted = acceptances.get(posKey);
    return accepted === undefined ? replay(posKey) : at(accepted.time);
  };
  const deadLettered = (posKey: string): SortKey => {
    const time = deadLetters.get(posKey)?.time;
    return after(origin(posKey), time === undefined ? undefined : at(time));
  };
  const outcome = (posKey: string): SortKey => {
    const time = stored.get(posKey)?.storedAt;
    if (time === undefined) return deadLettered(posKey);
    return after(deadLetters.has(posKey) ? deadLettered(posKey) : origin(posKey), at(time));
  };
  return { origin, deadLettered, outcome, replay };
}

function at(time: bigint): SortKey {
  return { time, depth: 0 };
}

/** The sort key of an effect: its own time, but always after its cause. */
function after(cause: SortKey, own: SortKey = EARLIEST): SortKey {
  return {
    time: cause.time > own.time ? cause.time : own.time,
    depth: Math.max(cause.depth + 1, own.depth),
  };
}

function latest(sortKeys: readonly SortKey[]): SortKey {
  return sortKeys.reduce((a, b) => (compare(a, b) < 0 ? b : a), EARLIEST);
}

function compare(a: SortKey, b: SortKey): number {
  if (a.time === b.time) return a.depth - b.depth;
  return a.time < b.time ? -1 : 1;
}

function toPosition({ topic, partition, offset }: LogPosition): LogPosition {
  return { topic, partition, offset };
}
