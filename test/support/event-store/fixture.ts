import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator, textOf } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { type Field, type Filter } from "#core/filter/tree.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type Cursor, cursorOf, type EventOrder, type Facet, type FacetField } from "#core/store/search.ts";
import { type EventStore } from "#core/store/store.ts";
import { type FullKey, type Written } from "#core/store/writer.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { commitBatches } from "#postgres/persist/commit.ts";

import { type EventSketch, sketchEvent } from "../postgres/fixture.ts";
import { NOW } from "./filter-values.ts";

/** An implementation of the event store, ready for use in tests. */
export interface StoreUnderTest {
  /** The database that has the checkpoints. */
  readonly db: Database;
  readonly store: EventStore<Tx>;
  /** How many events a read checks if its budget is 0 ms. Fewer than 300, and no divisor of that. */
  readonly minEvents: number;
  readonly maintenance: StoreMaintenance<Tx>;
  /** Whether events are written with their checkpoint. Otherwise a batch that is rejected leaves its events behind. */
  readonly isAtomic: boolean;
  /** The share of the random cases to run. Default: all. */
  readonly share?: number;
  /** Removes every event. */
  clear(): Promise<void>;
  /** Brings up to date whatever the store derives in the background to search faster. */
  optimize(): Promise<void>;
}

/** How many of a property's random cases to run. */
export function runs({ share = 1 }: StoreUnderTest, all: number): number {
  return Math.ceil(all * share);
}

/** Writes events as one batch, without a checkpoint. */
export async function write({ db, store }: StoreUnderTest, events: readonly StoredEvent[]): Promise<Written> {
  const [written] = await transaction(db, await store.write([{ events, logSince: "-infinity" }]));
  return written!;
}

/** The key under which an event is stored. */
export function keyOf(stored: StoredEvent): FullKey {
  return { occurredAt: occurredAt(stored), source: stored.event.source, eventId: stored.event.id };
}

/** Erases events in the store alone. */
export function erase(
  { db, store }: Pick<StoreUnderTest, "db" | "store">,
  events: readonly StoredEvent[],
  eraseTime: number,
): Promise<void> {
  const keys = events.map((each) => ({ ...keyOf(each), eraseTime }));
  return transaction(db, (tx) => store.erase(tx, keys));
}

/** Compares positions in the order "time". */
export function compareCursors(a: Cursor, b: Cursor): number {
  return Number(a.occurredAt - b.occurredAt) || a.partition - b.partition || Number(a.offset - b.offset);
}

/** Returns the events that match, in order. Core's evaluator decides. */
export type Oracle = (
  filter: Filter | undefined,
  order?: EventOrder,
  after?: Cursor,
) => readonly StoredEvent[];

/** Creates the oracle for these events. */
export function createOracle(events: readonly StoredEvent[]): Oracle {
  const examined = events
    .toSorted((a, b) => compareCursors(cursorOf(a), cursorOf(b)))
    .map((each) => examine(each));
  return (filter, order = "time", after) => {
    const matches = createEvaluator(filter);
    const all = examined.filter((each) => matches(each, NOW)).map(({ stored }) => stored);
    const direction = order === "time" ? 1 : -1;
    return (order === "time" ? all : all.toReversed()).filter(
      (each) => after === undefined || direction * compareCursors(cursorOf(each), after) > 0,
    );
  };
}

/** The events' offsets, which are shorter to compare than the events. */
export function offsetsOf(events: readonly Pick<StoredEvent, "position">[]): readonly bigint[] {
  return events.map(({ position }) => position.offset);
}

/** The first number of an event's severity range. */
export function severityRangeOf(event: ExaminedEvent): number | undefined {
  const severity = event.severity();
  return severity === undefined ? undefined : Math.floor((severity - 1) / 4) * 4 + 1;
}

/** Fields of every kind that has a facet. */
export const FACET_FIELDS = ["type", "source", "subject", "severity", "tags", "ext.tenant", "ext.n"] as const;

/** A facet's field, as it appears in a filter. */
export function fieldOf(
  field: FacetField,
): Extract<Field, { kind: "string" | "extension" | "severity" | "tags" }> {
  if (field === "severity" || field === "tags") return { kind: field };
  if (field === "type" || field === "source" || field === "subject") return { kind: "string", name: field };
  return { kind: "extension", name: field.slice("ext.".length) };
}

/** The 20 most frequent values of a field among these events. */
export function facetOf(events: readonly StoredEvent[], field: FacetField): Facet["values"] {
  const chosen = fieldOf(field);
  const valuesOf = (event: ExaminedEvent): Iterable<string | undefined> => {
    if (chosen.kind === "severity") return [severityRangeOf(event)?.toString()];
    return chosen.kind === "tags" ? new Set(event.tags()) : [textOf(event, chosen)];
  };
  const counts = new Map<string, number>();
  for (const event of events)
    for (const value of valuesOf(examine(event)))
      if (value !== undefined) counts.set(value, (counts.get(value) ?? 0) + 1);
  const compare = (a: string, b: string): number =>
    field === "severity" ? Number(a) - Number(b) : Buffer.compare(Buffer.from(a), Buffer.from(b));
  return [...counts]
    .toSorted(([a, x], [b, y]) => y - x || compare(a, b))
    .slice(0, 20)
    .map(([value, count]) => ({ value, count }));
}

/** Stores events of one partition with their checkpoint, as a worker does. */
export async function commit(
  { db, store }: Pick<StoreUnderTest, "db" | "store">,
  sketches: readonly EventSketch[],
): Promise<readonly StoredEvent[]> {
  const events = sketches.map(sketchEvent);
  const { position } = events.at(-1)!;
  const claim = await takeOver(db, { ...position, group: "g", owner: "test" });
  const batch = { events, deadLetters: [], skips: [], nextOffset: position.offset + 1n };
  await commitBatches(db, store, [{ claim, batch }]);
  return events;
}
