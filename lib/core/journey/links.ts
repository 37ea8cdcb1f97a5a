import { formatEventName } from "../event-name.ts";
import { occurredAt } from "../event-time.ts";
import { type EventSummary } from "../event.ts";
import { type Filter } from "../filter/tree.ts";
import { type EventLookup } from "../store/lookup.ts";
import { type EventSearch, type Page } from "../store/search.ts";
import { type FullVisibility } from "../tenants/visibility.ts";
import { quote } from "../violations.ts";
import { CAUSATION_ID, CAUSATION_SOURCE, CORRELATION_ID, newCorrelationId } from "./causes.ts";

/** Follows the links between the events that one reader sees. Every query is served by an index. */
export interface Links {
  /** Finds the cause of an event. Events that name the same cause share one lookup. */
  causeOf(effect: EventSummary): Promise<Cause>;
  /** The oldest events that name one of these as their cause, or name its id without a source. */
  possibleEffectsOf(causes: readonly EventSummary[], size: number): Promise<Page<EventSummary>>;
  /** The oldest events that name a cause, and have the correlation id of one of these or of its effects. */
  correlatedWith(events: readonly EventSummary[], size: number): Promise<Page<EventSummary>>;
}

/** It has neither member if the event names no cause. */
export interface Cause {
  readonly event?: EventSummary;
  /** A sentence that says why the cause is missing or uncertain. */
  readonly doubt?: string;
}

/** An id that more events have counts as ambiguous. */
const MAX_CANDIDATES = 10;
const MISSING = "was not found. It may have expired, or may not be stored yet.";

/** Creates the links for one request. */
export function createLinks(
  store: EventLookup & EventSearch,
  visibility: FullVisibility,
  signal?: AbortSignal,
): Links {
  const causes = new Map<string, Cause>();
  const search = (filter: Filter, size: number): Promise<Page<EventSummary>> =>
    store.page({ filter, size, visibility, order: "time", now: Date.now(), after: undefined }, signal);

  async function findByName(source: string, id: string): Promise<Cause> {
    const name = formatEventName(source, id);
    const [first, second] = await store.findByName({ source, id }, 2, visibility, signal);
    if (first === undefined) return { doubt: `The cause ${name} ${MISSING}` };
    const doubt = `Several events have the name ${name}, and any of them may be the cause.`;
    return { event: first.event, ...(second && { doubt }) };
  }

  async function findById(id: string, correlation: string | undefined): Promise<Cause> {
    const value = { kind: "string", text: id } as const;
    const hasId: Filter = { kind: "compare", field: { kind: "string", name: "id" }, op: "=", value };
    // The first event of a chain may have no correlation id. An event with another one is in another chain.
    const filters =
      correlation === undefined
        ? [hasId]
        : [both(hasId, equals(CORRELATION_ID, correlation)), both(hasId, lacks(CORRELATION_ID))];
    for (const filter of filters) {
      const { events, next } = await search(filter, MAX_CANDIDATES);
      const [source, other] = new Set(events.map(({ event }) => event.source));
      if (source === undefined) continue;
      if (other === undefined && next === undefined) return { event: events[0]! };
      return {
        doubt: `Several events have the id ${quote(id)}, which another names as its cause. Its producer can say which one in ${CAUSATION_SOURCE}.`,
      };
    }
    return { doubt: `The cause with the id ${quote(id)} ${MISSING}` };
  }

  return {
    async causeOf(effect) {
      if (effect.eraseTime !== undefined)
        return { doubt: `${nameOf(effect)} was erased, so it is not known whether it had a cause.` };
      const [id, source, correlation] = [CAUSATION_ID, CAUSATION_SOURCE, CORRELATION_ID].map((name) =>
        effect.event.extensions.get(name),
      );
      if (!id) return {};
      const key = JSON.stringify([id, source, correlation]);
      const cause =
        causes.get(key) ??
        (await (source === undefined ? findById(id, correlation) : findByName(source, id)));
      causes.set(key, cause);
      // Some producers mark the first event of a chain as its own cause.
      return cause.event !== undefined && keyOf(cause.event) === keyOf(effect) ? {} : cause;
    },
    possibleEffectsOf(events, size) {
      const filters = events.map(({ event: { source, id } }) =>
        both(equals(CAUSATION_ID, id), anyOf([equals(CAUSATION_SOURCE, source), lacks(CAUSATION_SOURCE)])),
      );
      return search(anyOf(filters), size);
    },
    correlatedWith(events, size) {
      const ids = events.map(({ event }) => event.extensions.get(CORRELATION_ID) || newCorrelationId(event));
      const filters = Array.from(new Set(ids), (id) => equals(CORRELATION_ID, id));
      return search(both(anyOf(filters), has(CAUSATION_ID)), size);
    },
  };
}

/** An event's resource name, which is all that its effects know of it. */
export function nameOf({ event }: EventSummary): string {
  return formatEventName(event.source, event.id);
}

/** A text that no other stored event has. */
export function keyOf(event: EventSummary): string {
  return `${nameOf(event)} ${occurredAt(event)}`;
}

function equals(name: string, text: string): Filter {
  return { kind: "compare", field: { kind: "extension", name }, op: "=", value: { kind: "string", text } };
}

function has(name: string): Filter {
  return { kind: "present", field: { kind: "extension", name } };
}

function lacks(name: string): Filter {
  return { kind: "not", of: has(name) };
}

function both(first: Filter, second: Filter): Filter {
  return { kind: "and", of: [first, second] };
}

function anyOf(of: readonly Filter[]): Filter {
  return of.length === 1 ? of[0]! : { kind: "or", of };
}
