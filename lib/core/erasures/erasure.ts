import { type DeadLetterIdentity, formatDeadLetterName, parseDeadLetterName } from "../dead-letters/name.ts";
import { formatEventName, parseEventName } from "../event-name.ts";
import { occurredAt } from "../event-time.ts";
import { type EventSummary, type StoredEvent } from "../event.ts";
import { costOf } from "../filter/cost.ts";
import { createEvaluator } from "../filter/evaluate.ts";
import { examine, type ExaminedEvent } from "../filter/examine.ts";
import { type FullText, fullTextOf } from "../filter/full-text.ts";
import { type Filter } from "../filter/tree.ts";
import { type LogOffsets } from "../tail/cursor.ts";
import { eventContains } from "./containing.ts";
import { type TextSearch } from "./text-search.ts";

/**
 * How long a process may go on without noticing an erasure: with a delivery that it has read ahead, a tail's cached events,
 * or an outdated view of the list. An erasure waits twice as long before it completes.
 */
export const MAX_STALE_MS = 500;

/** An erasure of more events needs a confirmation. */
export const MAX_UNCONFIRMED = 10_000;
/** How many of its matches a dry run names. */
export const EXAMPLES = 10;

/** See ErasureCounts in proto/weir/admin/v1/erasure.proto. An absent count is 0. */
export type ErasureCounts = Partial<
  Readonly<
    Record<
      | "events"
      | "deadLetters"
      | "cancelledDeliveries"
      | "outboxEntries"
      | "unexaminedDeadLetters"
      | "skippedRecords"
      | "detachedPartitions"
      | "unstoredRecords"
      | "unexaminedPayloads"
      | "nearMisses"
      | "examinedEvents",
      number
    >
  >
>;

/** Identifies an event or a dead letter to erase. */
export interface Item {
  readonly name: string;
  /** The event's `occurredAt`, or the timestamp of the dead letter's record, in microseconds since 1970. */
  readonly time: bigint;
  /** It is an event without a time, so a resend has the same name and another `time`. */
  readonly isTimeless: boolean;
}

/** An entry in the list of what was erased. */
export interface ErasedItem extends Item {
  /** In microseconds since 1970. */
  readonly erasedAt: bigint;
  readonly erasedBy: string;
}

/** What an erasure is asked to find. */
export interface ErasureQuery {
  /** Only a query with a text may lack it. */
  readonly filter: Filter | undefined;
  /** For an erasure by text. A match must satisfy both this and the filter. */
  readonly search?: TextSearch;
  /** Also finds that text inside a longer word or address. */
  readonly searchAnywhere?: TextSearch;
  /** When it was requested, in milliseconds since 1970. */
  readonly now: number;
  readonly topic: string;
  /** The end offsets of the topic just after that. */
  readonly ends: LogOffsets;
}

/** The item for an event. */
export function eventItem(stored: StoredEvent | EventSummary): Item {
  const { source, id, time } = stored.event;
  return { name: formatEventName(source, id), time: occurredAt(stored), isTimeless: time === undefined };
}

/** The item for a dead letter. */
export function deadLetterItem(letter: DeadLetterIdentity & { readonly recordTime: bigint }): Item {
  return { name: formatDeadLetterName(letter), time: letter.recordTime, isTimeless: false };
}

/** The canonical form of an item's name; undefined if it names neither an event nor a dead letter. */
export function canonicalName(name: string): string | undefined {
  const [event, letter] = [parseEventName(name), parseDeadLetterName(name)];
  if (!event.ok) return letter.ok ? formatDeadLetterName(letter.value) : undefined;
  const { source, id } = event.value;
  return `${source}${id}`.includes("\0") ? undefined : formatEventName(source, id);
}

/**
 * Whether a record was accepted before the erasure was requested. The time decides for a replayed dead letter, and for the
 * events of an earlier topic.
 */
export function isCovered(
  { now, topic, ends }: ErasureQuery,
  { position, acceptTime }: Pick<StoredEvent, "position" | "acceptTime">,
): boolean {
  return (
    acceptTime < now || (position.topic === topic && position.offset < (ends.get(position.partition) ?? 0n))
  );
}

/** Whether an erasure has to erase this event. Undefined if it seeks a text, and cannot read the payload. */
export function isMatch(query: ErasureQuery, stored: StoredEvent): boolean | undefined {
  const { filter, search, now } = query;
  if (stored.eraseTime !== undefined || !isCovered(query, stored)) return false;
  if (filter === undefined) return search !== undefined && eventContains(search, stored.event);
  const contains = search === undefined || eventContains(search, stored.event);
  if (contains === false) return false;
  return createEvaluator(filter)(withoutCollisions(examine(stored), filter), now) && contains;
}

/** The matches among some events, and what they add to an erasure's counts. */
export interface Matches {
  readonly items: readonly Item[];
  readonly counts: ErasureCounts;
  /** The names of the events that have the text only inside a longer word or address. */
  readonly nearMisses?: readonly string[];
  /** The names of the events whose payload could not be read. */
  readonly unexamined?: readonly string[];
}

/** Applies {@link isMatch} to events. */
export function matchEvents(query: ErasureQuery, events: readonly StoredEvent[]): Matches {
  const {
    match = [],
    nearMiss = [],
    unexamined = [],
  } = Object.groupBy(events, (each) => verdictOn(query, each));
  const read = query.search && {
    examinedEvents: events.length,
    unexaminedPayloads: unexamined.length,
    nearMisses: nearMiss.length,
  };
  const nameOf = (stored: StoredEvent): string => eventItem(stored).name;
  return {
    items: match.map(eventItem),
    counts: { events: match.length, ...read },
    nearMisses: nearMiss.map(nameOf),
    unexamined: unexamined.map(nameOf),
  };
}

function verdictOn(query: ErasureQuery, stored: StoredEvent): "match" | "nearMiss" | "unexamined" | "other" {
  const { searchAnywhere } = query;
  // First, so that an event without the text is read only once.
  const isAnywhere = searchAnywhere && isMatch({ ...query, search: searchAnywhere }, stored);
  if (isAnywhere === false) return "other";
  const verdict = isMatch(query, stored);
  if (verdict === true) return "match";
  if (isAnywhere === true) return "nearMiss";
  return verdict === undefined ? "unexamined" : "other";
}

/**
 * Whether a search can find an event that {@link isMatch} rejects: by a hashed word, or by negating a condition on a payload
 * that an earlier version could not read when it stored the event.
 */
export function mayFindTooMuch(filter: Filter | undefined): boolean {
  if (filter === undefined) return true;
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.some(mayFindTooMuch);
    case "not":
      return costOf(filter.of) > 0;
    case "text":
      return hashedWords(filter).length > 0;
    case "visible":
    case "erased":
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return false;
  }
}

/** The words of a filter that a search compares only by their hash, so that it can find an event that lacks them. */
function hashedWords(filter: Filter): readonly FullText[] {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.flatMap(hashedWords);
    case "not":
      return hashedWords(filter.of);
    case "text":
      return [fullTextOf(filter.text)].filter(({ isPlainWord }) => isPlainWord);
    case "visible":
    case "erased":
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return [];
  }
}

function withoutCollisions(event: ExaminedEvent, filter: Filter): ExaminedEvent {
  const words = hashedWords(filter);
  if (words.length === 0) return event;
  // Only its terms tell which words an unreadable payload has.
  if (event.payload()?.kind === "unreadable") return event;
  const absent = words.flatMap(({ folded, terms }) => (event.foldedTexts().includes(folded) ? [] : terms));
  return examine(
    event.stored,
    [...event.terms()].filter((term) => !absent.includes(term)),
  );
}
