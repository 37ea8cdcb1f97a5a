import { type EventIdentity } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { quote } from "#core/violations.ts";
import {
  factsByName,
  factsByPlace,
  type LetterFact,
  type ReplayFact,
  type RepeatFact,
  type StoredFact,
} from "#postgres/journey/facts.ts";
import { type Database } from "#postgres/db/pool.ts";

/** The database rows about an event and the records that carried it, keyed by {@link positionKey}. */
export interface Facts {
  readonly stored: Map<string, StoredFact>;
  readonly repeats: Map<string, RepeatFact>;
  readonly letters: Map<string, LetterFact>;
  /** Keyed by the position of the republished record. */
  readonly replays: Map<string, ReplayFact>;
  /** A limit was reached, so rows may be missing. */
  truncated: boolean;
}

/** The event whose journey is requested. */
export interface Sought extends EventIdentity {
  readonly time: bigint | undefined;
  readonly position: LogPosition | undefined;
}

/**
 * `since` is when the group started reading the position's current log, or undefined if the topic was never recreated.
 */
interface SoughtOnLog extends Sought {
  readonly since: bigint | undefined;
}

/** A record can be replayed three times. In the worst case the replays form a chain, followed one step per round. */
const MOST_ROUNDS = 8;
/** The limit on positions looked up for one journey. */
const MOST_PLACES = 500;

/** Formats a position as a map key. */
export function placeKey({ topic, partition, offset }: LogPosition): string {
  return `${partition}/${offset}/${topic}`;
}

/** Formats a position for messages. */
export function placeText({ topic, partition, offset }: LogPosition): string {
  return `${quote(topic)} partition ${partition} offset ${offset}`;
}

/**
 * Looks up rows by the event's name and position, then follows replays forwards and backwards until nothing new is
 * found.
 */
export async function collectFacts(
  db: Database,
  group: string,
  sought: SoughtOnLog,
  signal: AbortSignal,
): Promise<Facts> {
  const named = await factsByName(db, sought, signal);
  const facts: Facts = {
    stored: new Map(),
    repeats: new Map(),
    letters: new Map(),
    replays: new Map(),
    truncated: named.truncated,
  };
  const seen = new Set<string>();
  let next: LogPosition[] = [];
  const visit = (position: LogPosition): void => {
    if (seen.has(placeKey(position))) return;
    if (seen.size === MOST_PLACES) facts.truncated = true;
    else {
      seen.add(placeKey(position));
      next.push(position);
    }
  };
  const targetKey = sought.position && placeKey(sought.position);
  const isNamed = ({ source, id }: EventIdentity): boolean => source === sought.source && id === sought.id;
  /** If the topic was recreated, older rows at the same position belong to other events. */
  const isThere = (at: LogPosition, recordedAt: bigint): boolean =>
    placeKey(at) === targetKey && (sought.since === undefined || recordedAt >= sought.since);
  const add = ({ stored, repeats, letters }: Pick<typeof named, "stored" | "repeats" | "letters">): void => {
    for (const fact of stored) {
      const { event, position } = fact.event;
      if (!isNamed(event) && !isThere(position, fact.storedAt)) continue;
      facts.stored.set(placeKey(position), fact);
      visit(position);
    }
    for (const fact of repeats) {
      if (!isNamed(fact) && !isThere(fact.position, fact.recordedAt)) continue;
      facts.repeats.set(placeKey(fact.position), fact);
      visit(fact.position);
    }
    for (const fact of letters) {
      const { letter, event, recordedAt } = fact;
      // A dead letter without an event is reached through the requested position or through a replay.
      const isOwn = event === undefined ? placeKey(letter) !== targetKey : isNamed(event);
      if (!isOwn && !isThere(letter, recordedAt)) continue;
      facts.letters.set(placeKey(letter), fact);
      visit(letter);
    }
  };
  if (sought.position !== undefined) visit(sought.position);
  add(named);
  const isOfName =
    targetKey !== undefined &&
    [facts.stored, facts.repeats, facts.letters].some((rows) => rows.has(targetKey));
  for (let round = 0; next.length > 0; round += 1) {
    if (round === MOST_ROUNDS) {
      facts.truncated = true;
      break;
    }
    const places = next;
    next = [];
    const placed = await factsByPlace(db, group, places, signal);
    facts.truncated ||= placed.truncated;
    add(placed);
    for (const replay of placed.replays) {
      const touches = [replay.letter, replay.position].find((at) => placeKey(at) === targetKey);
      if (touches !== undefined && !isOfName && !isThere(touches, replay.time)) continue;
      facts.replays.set(placeKey(replay.position), replay);
      visit(replay.letter);
      visit(replay.position);
    }
  }
  return facts;
}

/**
 * The time that distinguishes the target from other events with the same name: the requested time, else that of the
 * record at the position, else that of the event accepted first. Returns undefined if there is none.
 *
 * @param logTime the event time of the Kafka record at the position.
 */
export function keyOf(
  { stored, repeats, letters }: Facts,
  { time, position }: Sought,
  onLog: bigint | undefined,
): bigint | undefined {
  const place = position && placeKey(position);
  const there =
    place === undefined
      ? undefined
      : (stored.get(place)?.key ?? repeats.get(place)?.key ?? letters.get(place)?.key);
  const [first] = [...stored.values()].toSorted(
    ({ event: a }, { event: b }) =>
      a.acceptTime - b.acceptTime ||
      a.position.partition - b.position.partition ||
      Number(a.position.offset - b.position.offset),
  );
  const others = [...letters.values(), ...repeats.values()].flatMap(({ key }) => key ?? []);
  return time ?? there ?? onLog ?? first?.key ?? others.toSorted((a, b) => (a < b ? -1 : 1))[0];
}

/** Narrows the facts to the event with this time, plus its records that could not be decoded as an event. */
export function factsOf(facts: Facts, key: bigint | undefined, position: LogPosition | undefined): Facts {
  const own = new Set<string>(position && [placeKey(position)]);
  for (const rows of [facts.stored, facts.repeats, facts.letters])
    for (const [place, row] of rows) if (row.key === key && key !== undefined) own.add(place);
  // If either end of a replay belongs to the event, both do.
  for (let before = -1; before !== own.size;) {
    before = own.size;
    for (const [place, { letter }] of facts.replays) {
      if (own.has(place)) own.add(placeKey(letter));
      else if (own.has(placeKey(letter))) own.add(place);
    }
  }
  const ofEvent = <T extends { readonly key?: bigint | undefined }>(
    rows: ReadonlyMap<string, T>,
  ): Map<string, T> =>
    new Map([...rows].filter(([place, row]) => own.has(place) && (row.key === undefined || row.key === key)));
  return {
    stored: ofEvent(facts.stored),
    repeats: ofEvent(facts.repeats),
    letters: ofEvent(facts.letters),
    replays: new Map([...facts.replays].filter(([place]) => own.has(place))),
    truncated: facts.truncated,
  };
}

/** The times of other events with the same name, oldest first. */
export function otherTimes({ stored, repeats, letters }: Facts, key: bigint | undefined): readonly bigint[] {
  const times = new Set<bigint>();
  for (const rows of [stored, repeats, letters])
    for (const row of rows.values()) if (row.key !== undefined && row.key !== key) times.add(row.key);
  return [...times].toSorted((a, b) => (a < b ? -1 : 1));
}
