import * as fc from "fast-check";
import { expect, test } from "vitest";

import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type EventSketch, sketchEvent } from "../support/postgres/fixture.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import { runs, type StoreUnderTest, write } from "../support/event-store/fixture.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Tests `EventWriter.write`. */
export function testWriting(subject: StoreUnderTest): void {
  const offer = (...events: StoredEvent[]) => write(subject, events);
  const insert = async (...events: StoredEvent[]) => (await offer(...events)).written;

  test("the first event with a key is kept, within one insert and across inserts", async () => {
    const key = { id: "twice", time: "2026-11-30T10:00:00.123456Z" };
    const [a, b, c] = [1n, 2n, 3n].map((offset) =>
      sketchEvent({ ...key, offset, data: bytes(`data ${offset}`) }),
    );
    expect(await insert(a!, b!)).toEqual([a]);
    expect(await insert(c!)).toEqual([]);
    expect((await subject.store.get({ source: "/test", id: "twice" }, ALL_EVENTS))?.event).toEqual(a);
  });

  test.each<readonly [string, Partial<EventSketch>, { readonly differs: boolean }]>([
    ["it is identical", {}, { differs: false }],
    ["its time is formatted differently", { time: "2026-11-30T11:00:00.5+01:00" }, { differs: false }],
    ["its time differs by nanoseconds", { time: "2026-11-30T10:00:00.500000001Z" }, { differs: true }],
    ["its payload differs", { data: bytes("other") }, { differs: true }],
    ["it has no payload", { data: undefined }, { differs: true }],
    ["its type differs", { type: "other" }, { differs: true }],
    ["it has no subject", { subject: undefined }, { differs: true }],
    ["its media type differs", { datacontenttype: "text/html" }, { differs: true }],
    ["it has a schema", { dataschema: "https://acme.example/" }, { differs: true }],
    [
      "its extensions are in a different order",
      {
        extensions: new Map([
          ["b", "2"],
          ["a", "1"],
        ]),
      },
      { differs: false },
    ],
    [
      "an extension differs",
      {
        extensions: new Map([
          ["a", "1"],
          ["b", "3"],
        ]),
      },
      { differs: true },
    ],
    ["it lacks an extension", { extensions: new Map([["a", "1"]]) }, { differs: true }],
  ])("a duplicate from another offset is compared: %s", async (name, change, { differs }) => {
    const sketch: EventSketch = {
      offset: 1n,
      id: name,
      time: "2026-11-30T10:00:00.500Z",
      data: bytes("payload"),
      subject: "s",
      datacontenttype: "text/plain",
      extensions: new Map([
        ["a", "1"],
        ["b", "2"],
      ]),
    };
    const first = sketchEvent(sketch);
    await insert(first);
    const duplicate = sketchEvent({ ...sketch, ...change, offset: 2n });
    const fresh = sketchEvent({ offset: 3n });
    // `first` is a redelivery.
    expect(await offer(first, duplicate, fresh)).toEqual({
      written: [fresh],
      repeated: [
        { event: first, isSamePosition: true, differs: false },
        { event: duplicate, isSamePosition: false, differs },
      ],
    });
  });

  test("concurrent writers store each key once and report the rest as duplicates", async () => {
    const time = "2026-11-30T10:00:00Z";
    const offers = Array.from({ length: 8 }, (_, writer) =>
      // Each writer has 60 consecutive keys, overlapping with the others.
      Array.from({ length: 60 }, (_key, index) =>
        sketchEvent({
          id: `contended ${writer * 8 + index}`,
          time,
          partition: writer,
          offset: BigInt(index),
        }),
      ),
    );
    const results = await Promise.all(offers.map((events) => offer(...events)));
    const keys = (events: readonly StoredEvent[]): string[] => events.map(({ event }) => event.id).toSorted();
    const distinct = [...new Set(keys(offers.flat()))];
    expect(keys(results.flatMap(({ written }) => written))).toEqual(distinct);
    for (const [writer, { written, repeated }] of results.entries()) {
      expect(keys([...written, ...repeated.map(({ event }) => event)])).toEqual(keys(offers[writer]!));
      expect(repeated.filter(({ isSamePosition, differs }) => isSamePosition || differs)).toEqual([]);
    }
    const { events } = await subject.store.page({
      visibility: ALL_EVENTS,
      filter: filterOf('id = "contended *"'),
      now: 0,
      order: "time",
      after: undefined,
      size: 500,
    });
    expect(events.map(({ event }) => event.id).toSorted()).toEqual(distinct);
  });

  test("the key's time is truncated to microseconds, whatever its format", async () => {
    const at = (offset: bigint, time: string): StoredEvent => sketchEvent({ id: "instant", offset, time });
    const first = at(0n, "2026-11-30T10:00:00.123456Z");
    const same = [at(1n, "2026-11-30T11:00:00.123456000+01:00"), at(2n, "2026-11-30T10:00:00.123456999Z")];
    const next = at(3n, "2026-11-30T10:00:00.123457Z");
    expect(await insert(first, ...same, next)).toEqual([first, next]);
  });

  test("an event without a time is identified by its source and id, apart from events that have one", async () => {
    const timeless = (offset: bigint, more: Partial<EventSketch> = {}): StoredEvent =>
      sketchEvent({ id: "timeless", time: undefined, offset, acceptTime: NOW + Number(offset), ...more });
    const distinct = [
      timeless(0n),
      timeless(1n, { source: "/other" }),
      timeless(2n, { time: "2026-11-30T11:00:00Z" }),
    ];
    expect(await insert(...distinct)).toEqual(distinct);
    expect(await offer(timeless(3n))).toEqual({
      written: [],
      repeated: [{ event: timeless(3n, { acceptTime: NOW }), isSamePosition: false, differs: false }],
    });
  });

  test("batches that are written together each get their own outcome", async () => {
    const time = "2026-11-30T10:00:00Z";
    const [a, b, c] = ["both", "both", "own"].map((id, index) =>
      sketchEvent({ id, time, partition: Math.min(index, 1), offset: BigInt(index) }),
    );
    const batches = [[a!], [b!, c!]].map((events) => ({ events, logSince: "-infinity" }));
    expect(await transaction(subject.db, await subject.store.write(batches))).toEqual([
      { written: [a], repeated: [] },
      { written: [c], repeated: [{ event: b, isSamePosition: false, differs: false }] },
    ]);
  });

  test("an event is still new after a trial, and after a transaction that did not commit", async () => {
    const event = sketchEvent({ topic: "uncommitted", offset: 1n });
    expect((await subject.store.findRejected([event], new AbortController().signal)).size).toBe(0);
    const finish = await subject.store.write([{ events: [event], logSince: "-infinity" }]);
    const failure = new Error("The worker was fenced.");
    await expect(
      transaction(subject.db, (tx) => finish(tx).then(() => Promise.reject(failure))),
    ).rejects.toBe(failure);
    expect(subject.store.rejectionOf(failure)).toBeUndefined();
    expect(await insert(event)).toEqual([event]);
  });

  test("any event round-trips exactly, through both search and lookup", async () => {
    const text = fc
      .string({ unit: "binary", minLength: 1, maxLength: 40 })
      .filter((value) => !value.includes("\0"));
    const name = fc.stringMatching(/^[a-z0-9]{1,20}$/);
    const optional = fc.option(text, { nil: undefined });
    const two = (value: number): string => String(value).padStart(2, "0");
    const time = fc
      .record({
        date: fc.date({ min: new Date("0002-01-01"), max: new Date("9998-12-31"), noInvalidDate: true }),
        fraction: fc.stringMatching(/^(\.[0-9]{1,12})?$/),
        offset: fc.integer({ min: -23 * 60, max: 23 * 60 }),
        zulu: fc.constantFrom("Z", "z", undefined),
        t: fc.constantFrom("T", "t"),
      })
      .map(({ date, fraction, offset, zulu, t }) => {
        const minutes = Math.abs(offset);
        const zone = zulu ?? `${offset < 0 ? "-" : "+"}${two(Math.floor(minutes / 60))}:${two(minutes % 60)}`;
        return parseTimestamp(`${date.toISOString().slice(0, 19).replace("T", t)}${fraction}${zone}`)!;
      });
    const data = fc.record({
      bytes: fc.uint8Array({ maxLength: 400 }),
      protoType: fc.option(text, { nil: undefined }),
    });
    const stored: fc.Arbitrary<StoredEvent> = fc.record({
      event: fc.record({
        id: text,
        source: text,
        type: text,
        subject: optional,
        time: fc.option(time, { nil: undefined, freq: 10 }),
        datacontenttype: optional,
        dataschema: optional,
        extensions: fc
          .dictionary(
            fc.oneof(name, fc.constantFrom("tags", "severitynumber")),
            fc.oneof(text, fc.constant("")),
          )
          .map((entries) => new Map(Object.entries(entries).toSorted(([a], [b]) => (a < b ? -1 : 1)))),
        data: fc.option(data, { nil: undefined }),
      }),
      acceptTime: fc.integer({ min: 0, max: 253_402_300_799_999 }),
      principal: fc.oneof(text, fc.constant("")),
      traceParent: optional,
      traceState: optional,
      position: fc.record({
        topic: text,
        partition: fc.constant(0),
        offset: fc.bigInt({ min: 0n, max: 2n ** 63n - 1n }),
      }),
    });
    let run = 0;
    await fc.assert(
      fc.property(fc.array(stored, { minLength: 1, maxLength: 20 }), async (sketches) => {
        run++;
        // A unique id and partition for each event, so that there are no duplicates and a cursor selects exactly one.
        const events = sketches.map((each, index) => ({
          ...each,
          event: { ...each.event, id: `${run}/${index}/${each.event.id}` },
          position: { ...each.position, partition: run * 100 + index },
        }));
        await insert(...events);
        for (const each of events) {
          const { source, id } = each.event;
          const found = await subject.store.get({ source, id, time: occurredAt(each) }, ALL_EVENTS);
          expect(found).toEqual({
            event: each,
            otherTimes: [],
          });
          expect([...found!.event.event.extensions]).toEqual([...each.event.extensions]);
          const {
            events: [listed],
          } = await subject.store.page({
            visibility: ALL_EVENTS,
            filter: undefined,
            now: 0,
            order: "time",
            after: {
              occurredAt: occurredAt(each),
              partition: each.position.partition,
              offset: each.position.offset - 1n,
            },
            size: 1,
          });
          const { data: payload, ...attributes } = each.event;
          expect(listed).toMatchObject({
            ...each,
            event: attributes,
            dataSize: payload?.bytes.byteLength ?? 0,
          });
          expect(listed!.event).not.toHaveProperty("data");
        }
      }),
      { numRuns: runs(subject, 60) },
    );
  });
}
