import { type EventIdentity } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { quote } from "#core/violations.ts";
import { type EventLookup, type EventRecord } from "#core/store/lookup.ts";
import {
  factsByName,
  factsByPosition,
  matchesStoredName,
  type DeadLetterFact,
  type ReplayFact,
  type DuplicateFact,
} from "#postgres/journey/facts.ts";
import { type Database } from "#postgres/db/pool.ts";

/** The database rows about an event and the records that carried it, keyed by {@link positionKey}. */
export interface Facts {
  readonly stored: Map<string, EventRecord>;
  readonly duplicates: Map<string, DuplicateFact>;
  readonly deadLetters: Map<string, DeadLetterFact>;
  /** Keyed by the position of the republished record. */
  readonly replays: Map<string, ReplayFact>;
  /** A limit was reached, so rows may be missing. */
  truncated: boolean;
}

/** The event whose journey is requested. */
export interface JourneyTarget extends EventIdentity {
  readonly time: bigint | undefined;
  readonly position: LogPosition | undefined;
}

/**
 * `since` is when the group started reading the position's current log, or undefined if the topic was never recreated.
 */
interface TargetInLog extends JourneyTarget {
  readonly since: bigint | undefined;
}

/** A record can be replayed three times. In the worst case the replays form a chain, followed one step per round. */
const MAX_ROUNDS = 8;
/** The limit on positions looked up for one journey. */
const MAX_POSITIONS = 500;

/** Formats a position as a map key. */
export function positionKey({ topic, partition, offset }: LogPosition): string {
  return `${partition}/${offset}/${topic}`;
}

/** Formats a position for messages. */
export function describePosition({ topic, partition, offset }: LogPosition): string {
  return `${quote(topic)} partition ${partition} offset ${offset}`;
}

/**
 * Looks up rows by the event's name and position, then follows replays forwards and backwards until nothing new is
 * found.
 */
export async function collectFacts(
  db: Database,
  store: EventLookup,
  group: string,
  target: TargetInLog,
  signal: AbortSignal,
): Promise<Facts> {
  const named = await factsByName(db, store, target, signal);
  const facts: Facts = {
    stored: new Map(),
    duplicates: new Map(),
    deadLetters: new Map(),
    replays: new Map(),
    truncated: named.truncated,
  };
  const seen = new Set<string>();
  let next: LogPosition[] = [];
  const visit = (position: LogPosition): void => {
    if (seen.has(positionKey(position))) return;
    if (seen.size === MAX_POSITIONS) facts.truncated = true;
    else {
      seen.add(positionKey(position));
      next.push(position);
    }
  };
  const targetKey = target.position && positionKey(target.position);
  const isNamed = ({ source, id }: EventIdentity): boolean => source === target.source && id === target.id;
  /** If the topic was recreated, older rows at the same position belong to other events. */
  const isAtTarget = (at: LogPosition, recordedAt: bigint): boolean =>
    positionKey(at) === targetKey && (target.since === undefined || recordedAt >= target.since);
  const add = ({
    stored,
    duplicates,
    deadLetters,
  }: Pick<typeof named, "stored" | "duplicates" | "deadLetters">): void => {
    for (const fact of stored) {
      const { event, position } = fact.event;
      if (!isNamed(event) && !isAtTarget(position, fact.storedAt)) continue;
      facts.stored.set(positionKey(position), fact);
      visit(position);
    }
    for (const fact of duplicates.map((each) => duplicateFor(target, each))) {
      if (!isNamed(fact) && !isAtTarget(fact.position, fact.recordedAt)) continue;
      facts.duplicates.set(positionKey(fact.position), fact);
      visit(fact.position);
    }
    for (const fact of deadLetters.map((each) => deadLetterFor(facts, each))) {
      const { deadLetter, event, recordedAt } = fact;
      // A dead letter without an event is reached through the requested position or through a replay.
      const isOwn =
        event === undefined ? positionKey(deadLetter) !== targetKey : matchesStoredName(event, target);
      if (!isOwn && !isAtTarget(deadLetter, recordedAt)) continue;
      facts.deadLetters.set(positionKey(deadLetter), fact);
      visit(deadLetter);
    }
  };
  if (target.position !== undefined) visit(target.position);
  add(named);
  const isOfName =
    targetKey !== undefined &&
    [facts.stored, facts.duplicates, facts.deadLetters].some((rows) => rows.has(targetKey));
  for (let round = 0; next.length > 0; round += 1) {
    if (round === MAX_ROUNDS) {
      facts.truncated = true;
      break;
    }
    const batch = next;
    next = [];
    const found = await factsByPosition(db, store, group, batch, signal);
    facts.truncated ||= found.truncated;
    add(found);
    for (const replay of found.replays) {
      const touches = [replay.deadLetter, replay.position].find((at) => positionKey(at) === targetKey);
      if (touches !== undefined && !isOfName && !isAtTarget(touches, replay.time)) continue;
      facts.replays.set(positionKey(replay.position), replay);
      visit(replay.deadLetter);
      visit(replay.position);
    }
  }
  return facts;
}

/** A record that repeats an idempotency key is a duplicate of the stored event, unless the target names only the record. */
function duplicateFor({ id, time }: JourneyTarget, fact: DuplicateFact): DuplicateFact {
  const isTarget = fact.id === id && fact.eventTime === time;
  return fact.first?.id === id && !isTarget ? { ...fact, ...fact.first, first: undefined } : fact;
}

/** A conflict's dead letter belongs to the same event as its duplicate. */
function deadLetterFor({ duplicates }: Facts, fact: DeadLetterFact): DeadLetterFact {
  const duplicate = isOfConflict(fact) ? duplicates.get(positionKey(fact.deadLetter)) : undefined;
  return duplicate === undefined ? fact : { ...fact, event: duplicate, eventTime: duplicate.eventTime };
}

/** Whether a dead letter is that of a conflict, whose replay is an event with another id. */
export function isOfConflict(fact: DeadLetterFact | undefined): boolean {
  return fact?.reason === "CONFLICT";
}

/**
 * The time that distinguishes the target from other events with the same name: the requested time, else that of the
 * record at the position, else that of the event accepted first. Returns undefined if there is none.
 *
 * @param logTime the event time of the record at the position.
 */
export function targetTime(
  { stored, duplicates, deadLetters }: Facts,
  { time, position }: JourneyTarget,
  logTime: bigint | undefined,
): bigint | undefined {
  const posKey = position && positionKey(position);
  const timeAtPosition =
    posKey === undefined
      ? undefined
      : (stored.get(posKey)?.eventTime ??
        duplicates.get(posKey)?.eventTime ??
        deadLetters.get(posKey)?.eventTime);
  const [first] = [...stored.values()].toSorted(
    ({ event: a }, { event: b }) =>
      a.acceptTime - b.acceptTime ||
      a.position.partition - b.position.partition ||
      Number(a.position.offset - b.position.offset),
  );
  const others = [...deadLetters.values(), ...duplicates.values()].flatMap(
    ({ eventTime }) => eventTime ?? [],
  );
  return (
    time ?? timeAtPosition ?? logTime ?? first?.eventTime ?? others.toSorted((a, b) => (a < b ? -1 : 1))[0]
  );
}

/** Narrows the facts to the event with this time, plus its records that could not be decoded as an event. */
export function factsOf(
  facts: Facts,
  eventTime: bigint | undefined,
  position: LogPosition | undefined,
): Facts {
  const own = new Set<string>(position && [positionKey(position)]);
  for (const rows of [facts.stored, facts.duplicates, facts.deadLetters])
    for (const [posKey, row] of rows)
      if (row.eventTime === eventTime && eventTime !== undefined) own.add(posKey);
  // If either end of a replay belongs to the event, both do.
  for (let before = -1; before !== own.size;) {
    before = own.size;
    for (const [posKey, { deadLetter }] of facts.replays) {
      if (own.has(posKey)) own.add(positionKey(deadLetter));
      else if (own.has(positionKey(deadLetter))) own.add(posKey);
    }
  }
  const ofEvent = <T extends { readonly eventTime?: bigint | undefined }>(
    rows: ReadonlyMap<string, T>,
  ): Map<string, T> =>
    new Map(
      [...rows].filter(
        ([posKey, row]) => own.has(posKey) && (row.eventTime === undefined || row.eventTime === eventTime),
      ),
    );
  return {
    stored: ofEvent(facts.stored),
    duplicates: ofEvent(facts.duplicates),
    deadLetters: ofEvent(facts.deadLetters),
    replays: new Map([...facts.replays].filter(([posKey]) => own.has(posKey))),
    truncated: facts.truncated,
  };
}

/** The times of other events with the same name, oldest first. */
export function otherTimes(
  { stored, duplicates, deadLetters }: Facts,
  eventTime: bigint | undefined,
  outboxTimes: readonly bigint[] = [],
): readonly bigint[] {
  const times = new Set(outboxTimes.filter((time) => time !== eventTime));
  for (const rows of [stored, duplicates, deadLetters])
    for (const row of rows.values())
      if (row.eventTime !== undefined && row.eventTime !== eventTime) times.add(row.eventTime);
  return [...times].toSorted((a, b) => (a < b ? -1 : 1));
}
