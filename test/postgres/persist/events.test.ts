import { randomBytes } from "node:crypto";
import fc from "fast-check";
import { expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { dataTerms, INCOMPLETE_TERM, termsOf, wordTerms } from "#core/search/terms.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type Written } from "#core/store/writer.ts";
import { insertEvents } from "#postgres/store/write/events.ts";
import { classify } from "#postgres/db/errors.ts";
import { searchEvents } from "#postgres/store/search/search.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { getEvent } from "#postgres/store/lookup.ts";

import { type EventSketch, sketchEvent, useDatabase } from "../fixture.ts";

const suite = useDatabase();
const offer = (...events: StoredEvent[]): Promise<Written> =>
  transaction(suite.db, (tx) => insertEvents(tx, events));
const insert = async (...events: StoredEvent[]): Promise<readonly StoredEvent[]> =>
  (await offer(...events)).written;
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Wraps a transaction to record the name and size of each statement. */
function measured(tx: Tx, statements: { name: string; size: number }[]): Tx {
  return {
    query: (statement: Parameters<Tx["query"]>[0]) => {
      const values: readonly Buffer[] = statement.values ?? [];
      const size = values.reduce((sum, value) => sum + value.length, 0);
      statements.push({ name: statement.name ?? statement.text, size });
      return tx.query(statement);
    },
    copy: (text, data) => {
      statements.push({ name: text.includes("savepoint") ? "first copy" : "copy", size: data.byteLength });
      return tx.copy(text, data);
    },
  } as Tx;
}

test("the first event with a key is kept, within one insert and across inserts", async () => {
  const key = { id: "twice", time: "2026-11-30T10:00:00.123456Z" };
  const [a, b, c] = [1n, 2n, 3n].map((offset) =>
    sketchEvent({ ...key, offset, data: bytes(`data ${offset}`) }),
  );
  expect(await insert(a!, b!)).toEqual([a]);
  expect(await insert(c!)).toEqual([]);
  expect((await getEvent(suite.db, { source: "/test", id: "twice" }))?.event).toEqual(a);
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

test("new events take one statement; redelivered events take a failed COPY, an INSERT and a lookup", async () => {
  const data = randomBytes(10_000);
  const events = Array.from({ length: 20 }, (_, index) => sketchEvent({ offset: BigInt(index), data }));
  const run = async (): Promise<{ name: string; size: number }[]> => {
    const statements: { name: string; size: number }[] = [];
    await transaction(suite.db, (tx) => insertEvents(measured(tx, statements), events));
    return statements;
  };
  expect((await run()).map(({ name }) => name)).toEqual(["first copy"]);
  const again = await run();
  const names = ["first copy", "rollback to savepoint copied", "events.insert", "duplicates.positions"];
  expect(again.map(({ name }) => name)).toEqual(names);
  // The lookup does not send payloads.
  expect(again.at(-1)!.size).toBeLessThan(20 * 200);
});

test("concurrent writers store each key once and report the rest as duplicates", async () => {
  const time = "2026-11-30T10:00:00Z";
  const offers = Array.from({ length: 8 }, (_, writer) =>
    // Each writer has 60 consecutive keys, overlapping with the others.
    Array.from({ length: 60 }, (_key, index) =>
      sketchEvent({ id: `contended ${writer * 8 + index}`, time, partition: writer, offset: BigInt(index) }),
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
  const { rows } = await suite.db.pool.query(
    "select id from events.event where id like 'contended %' order by id collate \"C\"",
  );
  expect(rows.map(({ id }) => id as string)).toEqual(distinct);
});

test("COPY and INSERT both store an event's terms and payload form, and the event can be found by id", async () => {
  const events = [1n, 2n].map((offset) =>
    sketchEvent({ offset, id: `Termed-${offset}`, data: bytes('{"amount": 12.50, "name": "Ada Lovelace"}') }),
  );
  await insert(events[0]!);
  await insert(...events); // One is a duplicate, so this uses INSERT.
  const { rows } = await suite.db.pool.query<{ id: string; terms: number[]; data_form: string }>(
    "select id, terms, data_form from events.event where terms @> $1::int4[] and id like 'Termed-%' order by id",
    [[...dataTerms(["amount"], 12.5), ...wordTerms("lovelace")]],
  );
  expect(rows).toEqual(
    events.map(({ event }) => ({ id: event.id, terms: [...termsOf(event)], data_form: "j" })),
  );
  await suite.db.pool.query("update events.event set terms = $1 where id = 'Termed-2'", [[INCOMPLETE_TERM]]);
  for (const { event } of events)
    expect((await getEvent(suite.db, { source: event.source, id: event.id }))?.event.event).toEqual(event);
});

test("the key's time is truncated to microseconds, whatever its format", async () => {
  const at = (offset: bigint, time: string): StoredEvent => sketchEvent({ id: "instant", offset, time });
  const first = at(0n, "2026-11-30T10:00:00.123456Z");
  const same = [at(1n, "2026-11-30T11:00:00.123456000+01:00"), at(2n, "2026-11-30T10:00:00.123456999Z")];
  const next = at(3n, "2026-11-30T10:00:00.123457Z");
  expect(await insert(first, ...same, next)).toEqual([first, next]);
});

test("the row of an event without a time is keyed by its accept time", async () => {
  const record = sketchEvent({ id: "timeless", offset: 1n, time: undefined, acceptTime: 1_796_000_000_123 });
  const other = sketchEvent({ id: "timeless", offset: 2n, time: undefined, acceptTime: 1_796_000_000_124 });
  expect(await insert(record)).toEqual([record]);
  expect(await insert(record, other)).toEqual([other]);
  const found = await getEvent(suite.db, { source: "/test", id: "timeless" });
  expect(found).toEqual({ event: record, otherTimes: [1_796_000_000_124_000n] });
});

test.each([
  ["NUL in an attribute", { subject: "a\0b" }, "22021"],
  ["NUL in an extension", { extensions: new Map([["ext", "a\0b"]]) }, "22P05"],
  ["half of a surrogate pair in an extension", { extensions: new Map([["ext", "\ud800"]]) }, "22P02"],
  ["a key too long for an index entry", { source: randomBytes(6_000).toString("base64") }, "54000"],
  ["an accept time beyond PostgreSQL's range", { acceptTime: 9_300_000_000_000_000 }, "22008"],
  ["an accept time beyond 64 bits of microseconds", { acceptTime: Number.MAX_VALUE }, "22008"],
] as const)("%s is a data error", async (_, sketch, code) => {
  const failure = await insert(sketchEvent({ offset: 1n, ...sketch })).catch((error: unknown) => error);
  expect(failure).toMatchObject({ code });
  expect(classify(failure)).toBe("data");
});

test("an event without a monthly partition goes to the default one, and without that is an operational error", async () => {
  const event = sketchEvent({ offset: 1n, time: "1999-12-31T23:59:59Z" });
  await suite.db.pool.query("alter table events.event detach partition events.event_default");
  const failure = await insert(event).catch((error: unknown) => error);
  await suite.db.pool.query("alter table events.event attach partition events.event_default default");
  expect(failure).toMatchObject({ code: "23514" });
  expect(classify(failure)).toBe("operations");
  expect(await insert(event)).toEqual([event]);
});

test("large payloads are split over several statements in one transaction", async () => {
  const data = randomBytes(1024 * 1024);
  const events = Array.from({ length: 20 }, (_, index) => sketchEvent({ offset: BigInt(index), data }));
  const offerAll = async (): Promise<{ inserted: Written; names: string[]; largest: number }> => {
    const statements: { name: string; size: number }[] = [];
    const inserted = await transaction(suite.db, (tx) => insertEvents(measured(tx, statements), events));
    const largest = Math.max(...statements.map(({ size }) => size));
    return { inserted, names: statements.map(({ name }) => name), largest };
  };
  const first = await offerAll();
  expect(first.inserted).toEqual({ written: events, repeated: [] });
  expect(first.names).toEqual(["first copy", ...Array(4).fill("copy")]);
  expect(first.largest).toBeLessThan(5 * 1024 * 1024);
  const again = await offerAll();
  expect(again.inserted.written).toEqual([]);
  expect(again.names.filter((name) => name === "events.insert")).toHaveLength(5);
  expect(again.largest).toBeLessThan(5 * 1024 * 1024);
  const huge = sketchEvent({ offset: 99n, data: randomBytes(6 * 1024 * 1024) });
  expect(await insert(huge)).toEqual([huge]);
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
    fc.asyncProperty(fc.array(stored, { minLength: 1, maxLength: 20 }), async (sketches) => {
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
        const found = await getEvent(suite.db, { source, id, time: occurredAt(each) });
        expect(found).toEqual({
          event: each,
          otherTimes: [],
        });
        expect([...found!.event.event.extensions]).toEqual([...each.event.extensions]);
        const [listed] = await searchEvents(suite.db, {
          filter: undefined,
          now: 0,
          order: "time",
          after: {
            occurredAt: occurredAt(each),
            partition: each.position.partition,
            offset: each.position.offset - 1n,
          },
          limit: 1,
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
    { numRuns: 60 },
  );
});
