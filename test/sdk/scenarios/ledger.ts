import { expect } from "vitest";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { type Scenario, type TestEvent } from "./scenario.ts";

/** Something that happened in a driver. */
export type Entry =
  /** A handler was called. It lists the number of the attempt for each event. */
  | { readonly kind: "call"; readonly events: readonly (readonly [id: string, attempt: number])[] }
  /** The work on some events began, or ended in one of two ways. */
  | { readonly kind: "began" | "done" | "failed"; readonly ids: readonly string[] }
  /** `onError` was called. */
  | { readonly kind: "error"; readonly text: string }
  | { readonly kind: "hang" | "abort" | "queryElsewhere" | "refusedWrite" | "repair" };

/** The committed rows of a scenario, as the ids of their events. */
export interface Committed {
  /** In the order in which they were written. */
  readonly work: readonly string[];
  /** The causes of the events in the outbox. */
  readonly recorded: readonly string[];
}

/** What happened in a scenario, according to Weir, the handlers and their database. */
export interface Ledger {
  readonly published: readonly TestEvent[];
  readonly deliveries: ReadonlyMap<string, Delivery>;
  readonly entries: readonly Entry[];
  /** Undefined if the handlers work without a database. */
  readonly committed: Committed | undefined;
}

/** The events of each call of the handler. */
export const callsOf = (entries: readonly Entry[]): string[][] =>
  entries.flatMap((entry) => (entry.kind === "call" ? [entry.events.map(([id]) => id)] : []));

/** Throws if the ledger of a stopped consumer breaks one of the rules that hold in every scenario. */
export function judge({ subscription, exceptions = {} }: Scenario, ledger: Ledger): void {
  const { published, deliveries, entries, committed } = ledger;
  const ids = published.map(({ id }) => id);
  expect([...deliveries.keys()].toSorted(), "the events with a delivery").toEqual(ids.toSorted());
  const delivered = ids.filter((id) => deliveries.get(id)!.state === DeliveryState.DELIVERED);
  const done = committed?.work ?? entries.flatMap((entry) => (entry.kind === "done" ? entry.ids : []));

  expect(without(delivered, done), "delivered, but the work was not done").toEqual([]);
  expect(without(failedWithoutCall(ledger), exceptions.withoutHandler), "attempts without a call").toEqual(
    [],
  );
  if (subscription?.ordered === true) judgeOrder(published, delivered, done);

  if (committed !== undefined) {
    const expected = [...delivered, ...(exceptions.committed ?? [])].toSorted();
    expect(committed.work.toSorted(), "the committed work").toEqual(expected);
    expect(committed.recorded.toSorted(), "the causes of the recorded events").toEqual(expected);
  } else if (exceptions.overlaps !== true) {
    // Work that was rolled back does no harm if it goes on, so this rule is only for the other kind.
    expect(overlapping(entries), "worked on twice at once").toEqual([]);
  }
}

const without = (ids: readonly string[], others: readonly string[] = []): string[] =>
  ids.filter((id) => !others.includes(id));

/** The events with a failed attempt that no call of the handler had. */
function failedWithoutCall({ deliveries, entries }: Ledger): string[] {
  const called = new Set(entries.flatMap((entry) => (entry.kind === "call" ? entry.events.map(String) : [])));
  return [...deliveries].flatMap(([id, { attemptCount, state }]) => {
    const failures = attemptCount - (state === DeliveryState.DELIVERED ? 1 : 0);
    const attempts = Array.from({ length: failures }, (_, index) => String([id, index + 1]));
    return attempts.every((attempt) => called.has(attempt)) ? [] : [id];
  });
}

/** Work can repeat, as in 1, 3, 2, 3 if 2 fails once. What counts is the last work on each delivered event. */
function judgeOrder(
  published: readonly TestEvent[],
  delivered: readonly string[],
  done: readonly string[],
): void {
  for (const [key, events] of Map.groupBy(published, ({ subject }) => subject)) {
    const ids = events.map(({ id }) => id);
    const actual = ids
      .filter((id) => delivered.includes(id))
      .toSorted((a, b) => done.lastIndexOf(a) - done.lastIndexOf(b));
    expect(actual, `the delivered events of the key ${key}`).toEqual(ids.slice(0, actual.length));
  }
}

/** The events whose work began while earlier work on them was still running. */
export function overlapping(entries: readonly Entry[]): string[] {
  const running = new Set<string>();
  const found: string[] = [];
  for (const entry of entries)
    for (const id of "ids" in entry ? entry.ids : [])
      if (entry.kind !== "began") running.delete(id);
      else if (running.has(id)) found.push(id);
      else running.add(id);
  return found;
}
