import { countsAsEffect } from "../../../lib/frontend/deliveries/effects.ts";
import {
  type Delivery,
  type Event,
  quoteFilterValue,
  type WeirClient,
  weirErrorOf,
} from "../../../sdk/index.ts";
import { Code, hasCode } from "../../command/failure.ts";
import { type Timestamp } from "../../command/time.ts";
import { searchAll } from "./search.ts";

/** Each event that matches `filter` should have caused one that matches `expect`. Both must be valid filters. */
export interface Expectation {
  readonly expect: string;
  readonly filter?: string;
}

/** What the stored events say about one delivery. */
export interface Evidence {
  readonly delivery: Delivery;
  readonly source: string;
  readonly id: string;
  /** Its event, unless that has expired. */
  event?: Event;
  /** Whether its event matches the expectation's `filter`. */
  isSelected: boolean;
  /** How many stored events have its event's id, and how many of those also have its source. */
  readonly namesakes: { id: number; sourceAndId: number };
  /** How many expected events name its event as their cause by the id alone, and how many by the source and id. */
  readonly effects: { id: number; sourceAndId: number };
}

/** Leaves room for the user's filter within the limits of 64 conditions and 4 KiB, if the ids are UUIDs. */
const IDS_PER_SEARCH = 50;

/** Looks up the events of a page of deliveries, and their effects, whenever those happened. */
export async function gatherEvidence(
  client: WeirClient,
  deliveries: readonly Delivery[],
  { expect, filter }: Expectation,
): Promise<readonly Evidence[]> {
  const all = deliveries.map((delivery): Evidence => {
    const [source = "", id = ""] = delivery.event.slice("events/".length).split(":").map(decodeURIComponent);
    return {
      delivery,
      source,
      id,
      isSelected: filter === undefined,
      namesakes: { id: 0, sourceAndId: 0 },
      effects: { id: 0, sourceAndId: 0 },
    };
  });
  const byId = Map.groupBy(all, ({ id }) => id);

  async function search(
    field: "id" | "ext.causationid",
    condition: string | undefined,
    visit: (evidence: Evidence, found: Event) => void,
  ): Promise<void> {
    for await (const found of findAny(client, field, [...byId.keys()], condition)) {
      const id = field === "id" ? found.cloudEvent!.id : (attribute(found, "causationid") as string);
      for (const evidence of byId.get(id) ?? []) visit(evidence, found);
    }
  }

  // This comes before the events are read, so that one that is erased in between is not silently left out.
  if (filter !== undefined)
    await search("id", filter, (evidence, event) => {
      evidence.isSelected ||= isEventOf(evidence.delivery, event);
    });
  await Promise.all([
    search("id", undefined, (evidence, event) => {
      evidence.namesakes.id++;
      if (event.name === evidence.delivery.event) evidence.namesakes.sourceAndId++;
      if (isEventOf(evidence.delivery, event)) evidence.event = event;
    }),
    search("ext.causationid", expect, (evidence, effect) => {
      if (!countsAsEffect(effect, expect)) return;
      const source = attribute(effect, "weircausationsource");
      if (source === evidence.source) evidence.effects.sourceAndId++;
      else if (source === undefined) evidence.effects.id++;
    }),
  ]);
  return all;
}

/** Yields the events that meet the condition and have one of these values in a field. */
async function* findAny(
  client: WeirClient,
  field: string,
  values: readonly string[],
  condition: string | undefined,
): AsyncIterable<Event> {
  for (let at = 0, size = IDS_PER_SEARCH; at < values.length;) {
    const terms = values.slice(at, at + size).map((value) => `${field} = ${quoteFilterValue(value)}`);
    const filter = `(${terms.join(" OR ")})${condition === undefined ? "" : ` AND (${condition})`}`;
    try {
      yield* searchAll(client, filter);
      at += size;
    } catch (error) {
      // Each part of the filter is valid, so the whole is too large.
      if (size === 1 || !hasCode(weirErrorOf(error), Code.InvalidArgument)) throw error;
      size = Math.ceil(size / 2);
    }
  }
}

function attribute(event: Event, name: string): unknown {
  return event.cloudEvent!.attributes[name]?.attr.value;
}

function isEventOf(delivery: Delivery, event: Event): boolean {
  const time = (attribute(event, "time") ?? event.receiveTime) as Timestamp;
  return event.name === delivery.event && toMicros(time) === toMicros(delivery.eventTime!);
}

/** Microseconds since 1970, which is the precision with which Weir compares times. */
export function toMicros({ seconds, nanos }: Timestamp): bigint {
  return seconds * 1_000_000n + BigInt(nanos) / 1_000n;
}
