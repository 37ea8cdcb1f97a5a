import { expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { transaction } from "#postgres/db/tx.ts";

import { sketchEvent } from "../support/postgres/fixture.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import { type StoreUnderTest, write } from "../support/event-store/fixture.ts";

/** Tests `EventLookup`, and the reads for deliveries. */
export function testLookups(subject: StoreUnderTest): void {
  const insert = (events: readonly StoredEvent[]) => write(subject, events);

  test("of events with the same source and id, the first accepted is returned, with the others' times oldest first", async () => {
    const named = (time: string, acceptTime: number, offset: bigint): StoredEvent =>
      sketchEvent({ source: "/named", id: "x", time, acceptTime, offset });
    const [late, early, tied] = [
      named("2026-11-01T00:00:00Z", 2_000, 1n),
      named("2026-11-03T00:00:00.000001Z", 1_000, 7n),
      named("2026-11-02T00:00:00Z", 1_000, 8n),
    ];
    await insert([late, early, tied]);
    const first = await subject.store.get({ source: "/named", id: "x" }, ALL_EVENTS);
    expect(first).toEqual({ event: early, otherTimes: [occurredAt(late), occurredAt(tied)] });
    const other = await subject.store.get({ source: "/named", id: "x", time: occurredAt(late) }, ALL_EVENTS);
    expect(other).toEqual({ event: late, otherTimes: [occurredAt(tied), occurredAt(early)] });

    const name = { source: "/named", id: "x" };
    const keys = [{ ...name, time: occurredAt(tied) }, { ...name, time: 1n }, name];
    expect(await subject.store.timesOf(keys, ALL_EVENTS)).toEqual([
      occurredAt(tied),
      undefined,
      occurredAt(early),
    ]);
    const fullKeys = [1n, occurredAt(tied)].map((time) => ({
      occurredAt: time,
      source: "/named",
      eventId: "x",
    }));
    expect(await subject.store.labelsOf(fullKeys, ALL_EVENTS)).toEqual([
      undefined,
      { type: tied.event.type, subject: tied.event.subject },
    ]);
    const records = await subject.store.findByName(name, 2, ALL_EVENTS);
    expect(records.map(({ eventTime }) => eventTime)).toEqual([early, tied].map(occurredAt));
  });

  test("only the oldest 100 other times are listed", async () => {
    const seconds = Array.from({ length: 120 }, (_, index) => 1_796_000_000 + index);
    await insert(
      seconds.map((second, index) =>
        sketchEvent({
          source: "/many",
          id: "x",
          offset: BigInt(index),
          time: new Date(second * 1_000).toISOString(),
        }),
      ),
    );
    const found = await subject.store.get(
      {
        source: "/many",
        id: "x",
        time: BigInt(seconds[0]!) * 1_000_000n,
      },
      ALL_EVENTS,
    );
    expect(found?.otherTimes).toEqual(seconds.slice(1, 101).map((second) => BigInt(second) * 1_000_000n));
  });

  test("a missing event is undefined", async () => {
    await insert([sketchEvent({ source: "/there", id: "x", offset: 0n })]);
    for (const key of [
      { source: "/there", id: "y" },
      { source: "/the", id: "rex" },
      { source: "/there", id: "x\0" },
      { source: "/there", id: "x", time: 1n },
    ])
      expect(await subject.store.get(key, ALL_EVENTS)).toBeUndefined();
  });

  test("the start of a payload is read for a listed event", async () => {
    await subject.clear();
    const time = new Date(NOW).toISOString();
    await insert(
      [new Uint8Array([1, 2, 3]), undefined].map((data, index) =>
        sketchEvent({ offset: BigInt(index), time, data }),
      ),
    );
    const { events } = await subject.store.page({
      visibility: ALL_EVENTS,
      filter: undefined,
      now: 0,
      order: "time",
      after: undefined,
      size: 2,
    });
    const starts = await subject.store.payloadStarts(events, 2);
    expect(starts.map((start) => start && [...start])).toEqual([[1, 2], undefined]);
  });

  test("events are listed and fetched by key for deliveries", async () => {
    await subject.clear();
    const at = (second: number, source: string, offset: bigint): StoredEvent =>
      sketchEvent({
        source,
        id: "x",
        offset,
        time: new Date(NOW + second * 1_000).toISOString(),
        data: new Uint8Array([1, 2]),
      });
    const events = [at(0, "/a", 4n), at(0, "/b", 3n), at(0, "/c", 2n), at(1, "/a", 1n), at(2, "/a", 0n)];
    await insert(events.toReversed());
    const keys = events.map((each) => ({
      occurredAt: occurredAt(each),
      source: each.event.source,
      eventId: "x",
    }));
    const wanted = [keys[3]!, { ...keys[3]!, eventId: "gone" }, keys[0]!];
    expect(await subject.store.labelsOf(wanted, ALL_EVENTS)).toEqual([
      { type: events[3]!.event.type, subject: events[3]!.event.subject },
      undefined,
      { type: events[0]!.event.type, subject: events[0]!.event.subject },
    ]);
    await transaction(subject.db, async (tx) => {
      const range = { after: keys[0]!, before: keys[4]!.occurredAt };
      expect(await subject.store.listKeys(tx, range, 9)).toMatchObject(
        keys.slice(1, 4).map((key) => ({ ...key, dataSize: 2 })),
      );
      expect(await subject.store.listKeys(tx, { ...range, before: undefined }, 2)).toMatchObject(
        keys.slice(1, 3),
      );
      expect(await subject.store.fetch(tx, wanted)).toEqual([events[3], undefined, events[0]]);
    });
  });
}
