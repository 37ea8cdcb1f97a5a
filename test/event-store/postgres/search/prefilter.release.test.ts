import * as fc from "fast-check";
import { beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { examine } from "#core/filter/examine.ts";
import { type EventOrder } from "#core/store/search.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { type Database } from "#postgres/db/pool.ts";
import { SEARCH_SETTINGS, searchEvents } from "#event-store/postgres/search/search.ts";
import { MAX_KEYS } from "#event-store/postgres/search/planner/prefilter.ts";
import { countEvents, histogramEvents } from "#event-store/postgres/search/summaries.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { transaction } from "#postgres/db/tx.ts";

import { recordStatements } from "../../../support/recorded-statements.ts";
import { openDatabase, sketchEvent } from "../../../support/postgres/fixture.ts";
import { plansOf, rowsRead, useDatabaseWithFullStatistics } from "../../../support/postgres/plans.ts";

// Conditions that the term index cannot serve, on enough events to trigger prefilters: 60,000 over six days that span a
// month boundary.

const suite = useDatabaseWithFullStatistics();

const DAY = 86_400_000;
const NOW = Date.parse(`${new Date().toISOString().slice(0, 7)}-04T00:00:00Z`);
const COUNT = 60_000;

function eventAt(index: number, time: number): StoredEvent {
  const isOdd = index % 1_000 === 7;
  return sketchEvent({
    offset: BigInt(index),
    id: `e${index}`,
    time: new Date(time).toISOString(),
    type: index % 1_500 === 3 ? "com.acme.refund" : `com.acme.order${index % 4}`,
    // More sources than a prefilter examines.
    source: index % 8 === 1 ? `/devices/d${index}` : `/shops/${index % 2_000 === 4 ? "basel" : "berlin"}`,
    subject: index % 3_000 === 5 ? undefined : "s",
    extensions: new Map(index % 1_200 === 9 ? [["retries", String(index % 7)]] : []),
    data: Buffer.from(
      JSON.stringify({
        status: index % 2 === 0 ? "open" : "paid",
        ...(isOdd && { audit: { level: index % 3 } }),
        ...(index < 12_000 && { legacy: true }),
      }),
    ),
  });
}

/** Oldest first. The first and last are in the default partition. */
const EVENTS: readonly StoredEvent[] = [
  eventAt(COUNT + 7, 0),
  ...Array.from({ length: COUNT }, (_, index) => eventAt(index, NOW - 6 * DAY + index * 8_640)),
  eventAt(COUNT + 1_007, NOW + 900 * DAY),
];
const EXAMINED = EVENTS.map((each) => examine(each));

let db: Database;

beforeAll(async () => {
  // Bulk loading needs a longer timeout on a busy machine.
  await using loader = openDatabase(suite.url, { statementTimeoutMs: 50_000 });
  await transaction(loader, (tx) => insertEvents(tx, EVENTS));
  await mergeTerms(loader);
  await loader.pool.query("select pg_stat_force_next_flush()");
  await loader.pool.query("analyze events.event");
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  return () => db[Symbol.asyncDispose]();
}, 120_000);

const queryOf = (text: string) => ({ filter: filterOf(text), now: NOW });
const idsOf = (events: readonly { readonly event: { readonly id: string } }[]): readonly string[] =>
  events.map(({ event }) => event.id);

function matching(text: string, order: EventOrder): readonly StoredEvent[] {
  const matches = createEvaluator(filterOf(text));
  const all = EXAMINED.filter((each) => matches(each, NOW)).map(({ stored }) => stored);
  return order === "time" ? all : all.toReversed();
}

/** Checks that the first page is correct and takes one statement. Returns the number of events read. */
async function readForPage(text: string, order: EventOrder = "time desc"): Promise<number> {
  const recorded = recordStatements(db);
  const page = await searchEvents(recorded, { ...queryOf(text), order, after: undefined, limit: 101 });
  expect(idsOf(page)).toEqual(idsOf(matching(text, order).slice(0, 101)));
  expect(recorded.statements).toHaveLength(1);
  return rowsRead(await plansOf(db, recorded.statements));
}

const RARE = [
  ["a path", "data.audit.level:*"],
  ["a path that no event has", "data.nothing:*"],
  ["a frequent word at a path that no event has", "data.state = open"],
  ["a glob at a rare path", 'data.audit.level = "*x*"'],
  ["a number in a rare extension", "ext.retries > 3"],
  ["a missing attribute that most events have", "NOT subject:*"],
  ["a type prefix", 'type = "com.acme.ref*"'],
  ["all but some types", 'type != "com.acme.order*"'],
  ["a source prefix among thousands of other sources", 'source = "/shops/bas*"'],
  ["a frequent source and a rare path", 'source = "/shops/*" data.audit:*'],
  ["either of two rare conditions", 'data.audit:* OR type = "*refund"'],
] as const;

test.each(RARE)(
  "a search for %s reads the first few thousand events, then only possible matches",
  async (_, text) => {
    expect(await readForPage(text)).toBeLessThan(text.includes("/shops/*") ? 25_000 : 11_000);
    expect(await readForPage(text, "time")).toBeLessThan(text.includes("/shops/*") ? 25_000 : 11_000);
  },
);

test("the scan for something that was once frequent starts on its last day", async () => {
  // The first 10,000 events, that day's events, and the 2,500 that show it is too frequent to prefilter. 48,000 events
  // are newer.
  expect(await readForPage("data.legacy:*")).toBeLessThan(30_000);
});

test("no prefilter is built for a frequent condition", async () => {
  expect(await readForPage('data.status:* type = "com.acme.ord*"')).toBeLessThan(120);
});

test("the total, histogram and facets of a rare condition count all matches and read few other events", async () => {
  const query = queryOf("data.audit.level:*");
  const recorded = recordStatements(db);
  expect(await countEvents(recorded, { ...query, limit: 10_001 })).toBe(62);
  const { buckets } = (await histogramEvents(recorded, query))!;
  expect(buckets.reduce((sum, { count }) => sum + count, 0)).toBe(62);
  const facets = { fields: ["type"], candidates: 100_000, sample: 3_000, values: 20 } as const;
  expect(await facetEvents(recorded, { ...query, ...facets })).toEqual([
    { field: "type", capped: false, values: [{ value: "com.acme.order3", count: 62 }] },
  ]);
  expect(rowsRead(await plansOf(db, recorded.statements))).toBeLessThan(3 * 11_000);
});

test("every prefiltered page is correct, for any order and time range", async () => {
  const conditions = fc.constantFrom(...RARE.map(([, text]) => `(${text})`), "data.legacy:*", "paid");
  const bounds = fc
    .tuple(fc.constantFrom("<", ">="), fc.nat(150))
    .map(([op, hours]) => `time ${op} now-${hours}h`);
  const joined = fc.tuple(fc.constantFrom("AND", "AND NOT", "OR"), fc.oneof(conditions, bounds));
  const texts = fc
    .tuple(conditions, fc.array(joined, { maxLength: 2 }))
    .map(([first, rest]) => rest.reduce((text, [op, next]) => `(${text}) ${op} ${next}`, first));
  const orders = fc.constantFrom<EventOrder[]>("time", "time desc");
  await fc.assert(
    fc.property(texts, orders, fc.nat(), async (text, order, position) => {
      const all = matching(text, order);
      const skipped = position % (all.length + 1);
      const last = all[skipped - 1];
      const after = last && { ...last.position, occurredAt: occurredAt(last) };
      const page = await searchEvents(db, { ...queryOf(text), order, after, limit: 100 });
      expect(idsOf(page)).toEqual(idsOf(all.slice(skipped, skipped + 100)));
      expect(await countEvents(db, { ...queryOf(text), limit: 100_000 })).toBe(all.length);
    }),
    { numRuns: 60 },
  );
}, 120_000);

test("with more sources than a prefilter examines, all events are read", async () => {
  expect(COUNT / 8).toBeGreaterThan(MAX_KEYS);
  expect(await readForPage('source = "*asel"')).toBeGreaterThan(COUNT);
});

test("a prefilter parses only a few large payloads and still evaluates the small ones", async () => {
  const time = new Date(NOW + 10 * DAY).toISOString();
  const large = Array.from({ length: 100 }, (_, index) =>
    sketchEvent({ offset: BigInt(100_000 + index), type: "large", time, data: Buffer.from("{}") }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, large));
  // These shapes sort first, and parsing any payload in the second half would fail.
  await suite.db.pool.query(
    `update events.event set shape = "offset" - 9223372036854775000, data_size = 100000, data = case when "offset" < 100050 then data else '{"audit"' end
    where type = 'large'`,
  );
  expect(await readForPage("data.audit:* time < now")).toBeLessThan(11_000);
  await suite.db.pool.query("delete from events.event where type = 'large'");
});

test("events with an unknown shape are still found", async () => {
  await suite.db.pool.query(`update events.event set shape = default where "offset" between 20000 and 21500`);
  expect(await readForPage("data.audit.level:*")).toBeLessThan(15_000);
  expect(await readForPage("NOT subject:*")).toBeLessThan(15_000);
});

test("the default partition is not scanned for each key, even if one month is far from the others", async () => {
  const far = sketchEvent({ offset: 200_000n, time: "2020-03-15T00:00:00Z" });
  const older = Array.from({ length: 2_000 }, (_, index) =>
    sketchEvent({ offset: BigInt(200_001 + index), source: "/shops/z", time: "2019-01-01T00:00:00Z" }),
  );
  await ensureMonthlyPartition(suite.db, "2020-03");
  await transaction(suite.db, (tx) => insertEvents(tx, [far, ...older]));
  await suite.db.pool.query("analyze events.event");
  await using fresh = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const recorded = recordStatements(fresh);
  const query = queryOf('source = "/shops/bas*" time >= "2020-01-01T00:00:00Z"');
  expect(
    await searchEvents(recorded, { ...query, order: "time desc", after: undefined, limit: 51 }),
  ).toHaveLength(30);
  const nodes = await plansOf(fresh, recorded.statements);
  expect(rowsRead(nodes.filter((node) => node["Relation Name"] === "event_default"))).toBeLessThan(10);
  expect(nodes.map((node) => node["Node Type"])).toContain("Recursive Union");
});
