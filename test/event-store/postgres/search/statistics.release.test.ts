import { once } from "node:events";

import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { attributeTerms } from "#core/search/terms.ts";
import { estimateRows } from "#event-store/postgres/search/planner/estimates.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { transaction } from "#postgres/db/tx.ts";

import { sketchEvent } from "../../../support/postgres/fixture.ts";
import { useDatabaseWithFullStatistics } from "../../../support/postgres/plans.ts";
import { openRollupDatabase, sketches } from "../rollups/fixture.ts";

const suite = useDatabaseWithFullStatistics();

/** Stores events and flushes PostgreSQL's counters. */
function insertCounted(db: Database, events: readonly StoredEvent[]): Promise<void> {
  return transaction(db, async (tx) => {
    await insertEvents(tx, events);
    await tx.query({ text: "select pg_stat_force_next_flush()" });
  });
}

test("the end of a month's events is known before ANALYZE, despite some wrong clocks", async () => {
  const now = new Date();
  const first = Date.UTC(now.getUTCFullYear(), now.getUTCMonth(), 1);
  const next = Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + 1, 1);
  const times = Array.from({ length: 2_000 }, (_, index) =>
    index < 1_000 ? first + index : next - 1 - index,
  );
  const events = times.map((time, index) =>
    sketchEvent({ time: new Date(time).toISOString(), offset: BigInt(index) }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  const { periods, end } = await storeStatistics(suite.db);
  expect(periods).toMatchObject([{ from: first, before: next }]);
  expect(periods[0]!.timeline.at(-1)!.time).toBe(first + 999);
  expect(end).toBeGreaterThan(first + 999);
  expect(end).toBeLessThan(first + 60_000);
});

test("a new month is noticed and inherits the previous month's term frequencies", async () => {
  const { db } = await openRollupDatabase();
  const now = new Date();
  const fill = (month: number, from: number): Promise<unknown> => {
    const first = Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + month, 1);
    const events = sketches(from, from + 2_000, (index) => ({
      type: `t.${index % 4}`,
      time: new Date(first + index).toISOString(),
    }));
    return insertCounted(db, events);
  };
  const frequencies = async (): Promise<readonly number[]> =>
    (await storeStatistics(db)).periods.map((month) => month.frequencyOf(attributeTerms("type", "t.1")[0]!));
  await fill(-1, 0);
  await db.pool.query("analyze events.event");
  expect(await frequencies()).toEqual([0.25]);
  await fill(0, 2_000);
  await expect.poll(frequencies).toEqual([0.25, 0.25]);
});

test("estimates include many events with an identical time", async () => {
  const { db } = await openRollupDatabase();
  const moment = new Date().setUTCDate(15);
  const events = sketches(0, 1_000, (index) => ({
    time: new Date(index < 600 ? moment : moment - index * 60_000).toISOString(),
  }));
  await transaction(db, (tx) => insertEvents(tx, events));
  await db.pool.query("analyze events.event");
  const statistics = await storeStatistics(db);
  const all = estimateRows({ from: -Infinity, before: Infinity }, statistics);
  expect(estimateRows({ from: moment, before: moment + 1 }, statistics) / all).toBeCloseTo(0.6);
});

test("events seen by VACUUM but not by ANALYZE are counted once", async () => {
  const { db } = await openRollupDatabase();
  const time = new Date().toISOString();
  await insertCounted(
    db,
    sketches(0, 2_000, () => ({ time })),
  );
  await db.pool.query("vacuum events.event");
  expect((await storeStatistics(db)).periods).toMatchObject([{ rows: 2_000 }]);
});

test("statistics are refreshed while nobody searches", async () => {
  const { db } = await openRollupDatabase();
  expect((await storeStatistics(db)).periods).toEqual([]);
  await insertCounted(
    db,
    sketches(0, 2_000, () => ({ time: new Date().toISOString() })),
  );
  await once(db.pool, "acquire");
  await expect.poll(() => db.countConnections().used).toBe(0);
  expect((await storeStatistics(db)).periods).toMatchObject([{ rows: 2_000 }]);
});
