import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { dataTerms, INCOMPLETE_TERM, termsOf, wordTerms } from "#core/search/terms.ts";
import { type Written } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { classify } from "#postgres/db/errors.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";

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
    pipeline: (pipelined) => {
      const size = pipelined.at(-1)!.input!.byteLength;
      statements.push({ name: pipelined[0]!.text.includes("savepoint") ? "first copy" : "copy", size });
      return tx.pipeline(pipelined);
    },
  } as Tx;
}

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
    expect(
      (await getEvent(suite.db, { source: event.source, id: event.id }, ALL_EVENTS))?.event.event,
    ).toEqual(event);
});

test("the row of an event without a time is keyed by its accept time", async () => {
  const record = sketchEvent({ id: "timeless", offset: 1n, time: undefined, acceptTime: 1_796_000_000_123 });
  const other = sketchEvent({ id: "timeless", offset: 2n, time: undefined, acceptTime: 1_796_000_000_124 });
  expect(await insert(record)).toEqual([record]);
  expect(await insert(record, other)).toEqual([other]);
  const found = await getEvent(suite.db, { source: "/test", id: "timeless" }, ALL_EVENTS);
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
