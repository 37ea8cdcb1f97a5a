import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { transaction } from "#postgres/db/tx.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type PersistResult } from "#postgres/persist/commit.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { findTimelessRetries } from "#event-store/postgres/write/timeless.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { deleteTimelessKeys, removePartition } from "#event-store/postgres/retention/expire-long.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { type EventSketch, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { holdBack } from "../../../support/postgres/hold-back.ts";
import { persistBatch } from "../../../support/persist.ts";

const suite = useDatabase();
const JANUARY = Date.parse("2020-01-31T23:59:59.999Z");
const FEBRUARY = JANUARY + 1;

type Record = Omit<EventSketch, "offset">;

/** The records of a new Kafka partition. They have no time unless they are given one. */
function logOf(...records: readonly Record[]): StoredEvent[] {
  const topic = `events-${randomUUID()}`;
  return records.map((each, offset) =>
    sketchEvent({ time: undefined, topic, offset: BigInt(offset), ...each }),
  );
}

async function store(events: readonly StoredEvent[]): Promise<PersistResult> {
  const claim = await takeOver(suite.db, { ...events[0]!.position, group: "g", owner: "test" });
  return persistBatch(suite.db, claim, {
    events,
    deadLetters: [],
    skips: [],
    nextOffset: BigInt(events.length),
  });
}

async function count(from: string): Promise<number> {
  return (await suite.db.pool.query(`select from ${from}`)).rowCount!;
}

test("a retry is stored once, across Kafka partitions and months, and is recorded against the original", async () => {
  for (const month of ["2020-01", "2020-02"]) await ensureMonthlyPartition(suite.db, month);
  const first = logOf({ id: "retried", acceptTime: JANUARY }, { id: "retried", acceptTime: FEBRUARY });
  const second = logOf(
    { id: "retried", acceptTime: FEBRUARY + 1 },
    { id: "retried", acceptTime: JANUARY },
    { id: "retried", acceptTime: FEBRUARY + 2, type: "other" },
    { id: "new" },
  );
  expect(await store(first)).toMatchObject({ written: 1, duplicates: 1, conflicts: 0 });
  expect(await store(second)).toMatchObject({ written: 1, duplicates: 2, conflicts: 1 });
  expect(await store(first)).toMatchObject({ written: 0, duplicates: 1, redelivered: 1 });
  expect(await getEvent(suite.db, { source: "/test", id: "retried" }, ALL_EVENTS)).toMatchObject({
    event: first[0],
    otherTimes: [],
  });
  expect(
    await count("events.duplicate join events.event using (source, id, occurred_at) where id = 'retried'"),
  ).toBe(4);
});

test("concurrent workers store each event once, whatever the order of their batches", async () => {
  const ids = Array.from({ length: 50 }, (_, index) => `concurrent-${index}`);
  const logs = [ids, ids.toReversed()].map((order, worker) =>
    logOf(...order.map((id) => ({ id, acceptTime: JANUARY + worker }))),
  );
  let results: Promise<PersistResult[]>;
  {
    await using _blocked = await holdBack(suite.db, "events.event", "insert");
    results = Promise.all(logs.map(store));
    const waiting = "pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    await expect.poll(() => count(waiting)).toBe(2);
  }
  expect(await results).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ written: 50, duplicates: 0 }),
      expect.objectContaining({ written: 0, duplicates: 50 }),
    ]),
  );
});

test("rows that an older version stored without keys are redeliveries when the log is read again", async () => {
  const events = logOf({ id: "old", acceptTime: JANUARY }, { id: "old", acceptTime: FEBRUARY });
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  expect(await store(events)).toMatchObject({ written: 0, duplicates: 0, redelivered: 2 });
  expect(await store(logOf({ id: "old" }))).toMatchObject({ written: 0, duplicates: 1 });
});

test("retention deletes the keys of the events that it removed, and no others", async () => {
  for (const month of ["2010-01", "2010-02"]) await ensureMonthlyPartition(suite.db, month);
  const at = (id: string, day: string): Record => ({ id, acceptTime: Date.parse(day) });
  await store(
    logOf(
      at("removed", "2010-01-10"),
      at("resent", "2010-01-10"),
      at("kept", "2010-02-10"),
      at("in the default partition", "2005-01-10"),
    ),
  );
  const january = { from: Date.parse("2010-01-01"), before: Date.parse("2010-02-01") };
  const removed = await removePartition(suite.db, january, { drop: true, preserve: () => Promise.resolve() });
  expect(removed).toEqual({ name: "event_2010_01", outcome: "dropped" });
  const resent = logOf(at("resent", "2020-01-10"), at("resent", "2020-01-11"));
  expect(await store(resent)).toMatchObject({ written: 1, duplicates: 1 });

  const keys = await count("events.timeless_key");
  await deleteTimelessKeys(suite.db, new Date(january.before), new AbortController().signal);
  expect(await count("events.timeless_key")).toBe(keys - 1);
  const retries = logOf({ id: "resent" }, { id: "kept" }, { id: "in the default partition" });
  expect(await store(retries)).toMatchObject({ written: 0, duplicates: 3 });
});

test("events that have a time need no statement", async () => {
  const ended = await transaction(suite.db, (tx) => Promise.resolve(tx));
  expect((await findTimelessRetries(ended, [sketchEvent({ offset: 0n })])).size).toBe(0);
  await expect(findTimelessRetries(ended, logOf({}))).rejects.toThrow("The transaction has ended");
});
