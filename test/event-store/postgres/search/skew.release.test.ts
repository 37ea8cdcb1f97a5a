import * as fc from "fast-check";
import { beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { examine } from "#core/filter/examine.ts";
import { type EventOrder } from "#core/store/search.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { SEARCH_SETTINGS, searchEvents } from "#event-store/postgres/search/search.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { countEvents } from "#event-store/postgres/search/summaries.ts";
import { transaction } from "#postgres/db/tx.ts";

import { recordStatements } from "../../../support/recorded-statements.ts";
import { openDatabase, sketchEvent } from "../../../support/postgres/fixture.ts";
import { plansOf, rowsRead, useDatabaseWithFullStatistics } from "../../../support/postgres/plans.ts";

const suite = useDatabaseWithFullStatistics();

const MINUTE = 60_000;
const DAY = 86_400_000;
/** The start of a month. */
const NOW = Date.parse(`${new Date().toISOString().slice(0, 7)}-01T00:00:00Z`);
const RECEIVED = [-40 * DAY, -2 * MINUTE, -1, 0, MINUTE, DAY].map((since) => NOW + since);
const SKEWS = [1, MINUTE - 1, MINUTE, MINUTE + 1, 35 * DAY, 9_000 * DAY].flatMap((skew) => [-skew, skew]);
const textOf = (millis: number): string => new Date(millis).toISOString();

/** Oldest first. */
const EVENTS: readonly StoredEvent[] = [
  ...RECEIVED.flatMap((acceptTime) =>
    SKEWS.flatMap((skew) =>
      ["Z", "001Z"].map((micros) => ({ acceptTime, time: textOf(acceptTime + skew).replace("Z", micros) })),
    ),
  ),
  // Two events per hour that are not skewed.
  ...Array.from({ length: 3_000 }, (_, index) => NOW + 5 * DAY - index * 30 * MINUTE).map((acceptTime) => ({
    acceptTime,
    time: textOf(acceptTime),
  })),
]
  .map((times, index) =>
    sketchEvent({
      ...times,
      offset: BigInt(index),
      type: index % 3 === 0 ? "paid" : "placed",
      data: Buffer.from(
        JSON.stringify({ n: index % 5, note: index === 20 ? "needle" : index % 30 === 0 ? "straw" : "hay" }),
      ),
    }),
  )
  .toSorted((a, b) => Number(occurredAt(a) - occurredAt(b)));

let db: Database;

beforeAll(async () => {
  await transaction(suite.db, (tx) => insertEvents(tx, EVENTS));
  await suite.db.pool.query("select pg_stat_force_next_flush()");
  await suite.db.pool.query("analyze events.event");
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  return () => db[Symbol.asyncDispose]();
});

test("a receive_time filter finds all matches in time order, however skewed they are", async () => {
  const bound = (field: string) =>
    fc
      .tuple(fc.constantFrom("<", "<=", "=", ">=", ">"), fc.constantFrom(...RECEIVED))
      .map(([op, moment]) => `${field} ${op} "${textOf(moment)}"`);
  const more = fc.oneof(
    bound("receive_time"),
    bound("time"),
    fc.constantFrom("type = paid", "data.n > 1", "hay", "needle"),
  );
  const joined = fc.tuple(fc.constantFrom("AND", "AND", "AND NOT", "OR"), more);
  const texts = fc.tuple(bound("receive_time"), fc.array(joined, { maxLength: 2 })).map(([first, rest]) => {
    const isMixed = new Set(rest.map(([word]) => word === "OR")).size > 1;
    return rest.reduce((left, right) => [isMixed ? `(${left})` : left, ...right].join(" "), first);
  });
  const examined = EVENTS.map((each) => examine(each));
  const orders = fc.constantFrom<EventOrder[]>("time", "time desc");
  await fc.assert(
    fc.property(texts, orders, fc.nat(), async (text, order, position) => {
      const query = { filter: filterOf(text), now: NOW };
      const matches = createEvaluator(query.filter);
      const all = examined.filter((each) => matches(each, NOW)).map(({ stored }) => stored);
      if (order === "time desc") all.reverse();
      for (const skipped of [0, position % (all.length + 1)]) {
        const last = all[skipped - 1];
        const after = last && { ...last.position, occurredAt: occurredAt(last) };
        const page = await searchEvents(db, { ...query, order, after, limit: 100 });
        expect(page.map(({ event }) => event.id)).toEqual(
          all.slice(skipped, skipped + 100).map(({ event }) => event.id),
        );
      }
      expect(await countEvents(db, { ...query, limit: 10_001 })).toBe(all.length);
    }),
    { numRuns: 200 },
  );
}, 120_000);

/** The number of events read for a page and a total. */
async function readFor(text: string): Promise<number> {
  const query = { filter: filterOf(text), now: NOW };
  const recorded = recordStatements(db);
  await searchEvents(recorded, { ...query, order: "time desc", after: undefined, limit: 51 });
  await countEvents(recorded, { ...query, limit: 10_001 });
  return rowsRead(await plansOf(db, recorded.statements));
}

test.each([
  ["receive_time >= now-241h receive_time < now-240h", 200],
  ["receive_time >= now-241h receive_time < now-240h type = placed", 200],
  ["receive_time >= now-241h receive_time < now-240h time >= now-5d hay", 200],
  ["receive_time > now+119h data.n:*", 200],
  ["receive_time >= now-50d needle", 10],
])("the few matches of %s take fewer than %i row reads", async (text, limit) => {
  expect(await readFor(text)).toBeLessThan(limit);
});

test("new events that have not been analyzed are not assumed to be skewed", async () => {
  await suite.db.pool.query(
    `do $$ declare month regclass; begin for month in select relid from pg_partition_tree('events.event') where isleaf loop
      execute format('alter table %s set (autovacuum_enabled = off)', month); end loop; end $$`,
  );
  const burst = Array.from({ length: 10_000 }, (_, index) => {
    const acceptTime = NOW + 6 * DAY + index;
    return sketchEvent({
      offset: BigInt(100_000 + index),
      type: "burst",
      time: textOf(acceptTime),
      acceptTime,
    });
  });
  await transaction(suite.db, async (tx) => {
    await insertEvents(tx, burst);
    await tx.query({ text: "select pg_stat_force_next_flush()" });
  });
  await using fresh = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  // Otherwise the planner would look up all events of a type in the term index.
  expect((await storeStatistics(fresh)).skewed).toBeLessThan(1_000);
  await suite.db.pool.query("delete from events.event where type = 'burst'");
});

test("an event is stored even if PostgreSQL cannot subtract its two times", async () => {
  const event = sketchEvent({ offset: 10_000n, time: "0001-01-01T00:00:00Z", acceptTime: 9.2e15 });
  expect((await transaction(suite.db, (tx) => insertEvents(tx, [event]))).written).toHaveLength(1);
});

test("a rare word among many late events uses the term index, even in the default partition", async () => {
  const late = Array.from({ length: 2_000 }, (_, index) =>
    sketchEvent({ offset: BigInt(20_000 + index), time: textOf(index), acceptTime: NOW }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, late));
  await suite.db.pool.query("analyze events.event");
  expect(await readFor("receive_time >= now-1h straw")).toBeLessThan(500);
});
