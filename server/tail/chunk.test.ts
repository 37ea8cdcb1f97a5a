import { expect, expectTypeOf, test, vi } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { ALL_EVENTS, type FullVisibility, type LimitedVisibility } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { createChunk } from "./chunk.ts";

const data = vi.fn<() => Uint8Array<ArrayBuffer>>(() => new TextEncoder().encode('{"n": 7}'));
/** An event that counts reads of its payload. */
const stored = (offset: bigint): StoredEvent => ({
  event: {
    id: String(offset),
    source: "/s",
    type: "t",
    subject: undefined,
    time: undefined,
    datacontenttype: "application/json",
    dataschema: undefined,
    extensions: new Map(),
    data: {
      get bytes() {
        return data();
      },
      protoType: undefined,
    },
  },
  acceptTime: 0,
  principal: "alice",
  traceParent: undefined,
  traceState: undefined,
  position: { topic: "t", partition: 0, offset },
});

test("tails share filter results and messages for an event", () => {
  const events = [0n, 1n, 2n].map((offset) => examine(stored(offset)));
  const chunk = createChunk(new Map(), { events, next: new Map([[0, 3n]]) });
  const matches = vi.fn<(event: { readonly stored: StoredEvent }) => boolean>(
    ({ stored: { event } }) => event.id !== "1",
  );
  data.mockClear();
  for (let tail = 0; tail < 1_000; tail += 1) {
    // Each tail has its own copy of the same filter.
    expect([
      ...chunk.matching({ canonical: "same", matches: (event) => matches(event) }, 0, ALL_EVENTS),
    ]).toEqual([0, 2]);
    const [event] = chunk.events;
    expect(event!.toMessage("data")).toBe(event!.toMessage("data"));
    expect(event!.toMessage("summary").message).not.toBe(event!.toMessage("data").message);
  }
  expect(matches).toHaveBeenCalledTimes(3);
  expect(data.mock.calls.length).toBeLessThan(10);
});

test("a limited tail shares no matches with others that have its filter, whichever comes first", () => {
  expectTypeOf<LimitedVisibility>().not.toExtend<FullVisibility>();
  expectTypeOf<LimitedVisibility>().not.toHaveProperty("tenant");
  const events = [0n, 1n, 2n].map((offset) => examine(stored(offset)));
  const chunk = createChunk(new Map(), { events, next: new Map([[0, 3n]]) });
  const only = (id: string): LimitedVisibility => ({ within: ALL_EVENTS, only: filterOf(`id = "${id}"`)! });
  const found = [only("1"), ALL_EVENTS, only("2")].map((visibility) =>
    Array.from(chunk.matching({ canonical: "", matches: () => true }, 0, visibility)),
  );
  expect(found).toEqual([[1], [0, 1, 2], [2]]);
});

test("the viewers of a tenant check only their own events, and find them by any attribute", () => {
  const names = ["user", "a", "b", "c", "d"];
  const events = Array.from({ length: 100 }, (_, at) => {
    const { event, ...rest } = stored(BigInt(at));
    const subject = `u${at % 50}`;
    const extensions = new Map(names.map((name) => [name, subject])).set(
      "tenant",
      at < 50 ? "acme" : "other",
    );
    return examine({ ...rest, event: { ...event, subject, extensions } });
  });
  const chunk = createChunk(new Map(), { events, next: new Map([[0, 100n]]) });
  const within = { tenant: "acme", publicTypes: new Set(["t"]) };
  const seenWith = (text: string): readonly number[] =>
    Array.from(chunk.matching({ canonical: "", matches: () => true }, 0, { within, only: filterOf(text)! }));
  const reads = vi.spyOn(events[0]!.stored.event.extensions, "get");
  for (let user = 1; user < 50; user += 1) expect(seenWith(`ext.user = u${user}`)).toEqual([user]);
  expect(reads).toHaveBeenCalledTimes(1);
  expect(seenWith("ext.user = u1 OR subject = u2")).toEqual([1, 2]);
  for (const field of ["subject", ...names.map((name) => `ext.${name}`)])
    expect(seenWith(`${field} = u7`)).toEqual([7]);
});

test("the match cache is limited, however many filters there are", () => {
  const events = [examine(stored(0n))];
  const chunk = createChunk(new Map(), { events, next: new Map([[0, 1n]]) });
  let evaluations = 0;
  for (let round = 0; round < 2; round += 1) {
    for (let filter = 0; filter < 1_000; filter += 1) {
      const matches = (): boolean => (evaluations += 1) > 0;
      expect([...chunk.matching({ canonical: `ext.tenant = "t${filter}"`, matches }, 0, ALL_EVENTS)]).toEqual(
        [0],
      );
    }
  }
  expect(2_000 - evaluations).toBeGreaterThan(0);
  expect(2_000 - evaluations).toBeLessThan(10);
});

test("an uncached filter is evaluated only for the events that are consumed", () => {
  const events = Array.from({ length: 100 }, (_, offset) => examine(stored(BigInt(offset))));
  const chunk = createChunk(new Map(), { events, next: new Map([[0, 100n]]) });
  const odd = ({ stored: { position } }: { readonly stored: StoredEvent }): boolean =>
    position.offset % 2n === 1n;
  const seen = new Set<number>();
  for (let filter = 0; filter < 200; filter += 1) {
    let evaluations = 0;
    const matches = (event: { readonly stored: StoredEvent }): boolean =>
      (evaluations += 1) > 0 && odd(event);
    const taken: number[] = [];
    for (const index of chunk.matching({ canonical: String(filter), matches }, 50, ALL_EVENTS)) {
      taken.push(index);
      if (taken.length === 3) break;
    }
    expect(taken).toEqual([51, 53, 55]);
    seen.add(evaluations);
  }
  expect([...seen]).toEqual([100, 6]);
});
