import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";

import { findParts } from "#core/retention/parts.ts";
import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { createEventStore, measureEvents } from "#event-store/postgres/index.ts";
import { listPartitions } from "#event-store/postgres/partitions/catalog.ts";
import { timeIsIn } from "#event-store/postgres/partitions/tables.ts";
import { measurePartitions } from "#event-store/postgres/partitions/usage.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import {
  dayTable,
  endPartsAt,
  listAttachedParts,
  measureShortDays,
} from "#event-store/postgres/retention/catalog.ts";
import { createDays } from "#event-store/postgres/retention/days.ts";
import { type Database } from "#postgres/db/pool.ts";
import { inspectConnection, withOwnConnection } from "#postgres/db/sessions/connection.ts";
import { transaction } from "#postgres/db/tx.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import { noteKeptLonger } from "../../server/retention/kept-longer.ts";
import { createMeasurePlan } from "../../workers/retention/plan.ts";
import { createEmptyDatabase, createTestDatabase } from "../support/database.ts";
import { expire } from "../support/persist.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { findPgDump, findProgram } from "../support/programs/find.ts";
import { shortRule } from "../support/retention.ts";
import {
  append,
  DAY_MS,
  maintain,
  MONTH,
  noonOf,
  openTestDatabase,
  storedEvents,
  sumsFromGroups,
} from "../support/short-retention.ts";

const pgRestore = findProgram("--version", ["pg_restore"]);
const RULE = shortRule(2, "/api", "/devices/*");
const MONTH_END = periodOfSize(MONTH, "month").before;
const dayNumber = (time: number): number => (time - MONTH) / DAY_MS + 1;

/** The month's parts, each as its pattern, its first day, and its day tables. */
async function partsOfMonth(db: Database): Promise<string[]> {
  return (await listAttachedParts(db.pool))
    .filter(({ from }) => from < MONTH_END)
    .map(({ pattern, from, days }) => `${pattern} from ${dayNumber(from)}: ${days.map(dayNumber).join(" ")}`);
}

async function patternsById(db: Database): Promise<Record<string, string | null>> {
  return Object.fromEntries(await storedEvents(db));
}

async function countDividedTables(db: Database): Promise<number | null> {
  return (await db.pool.query("select from pg_class where relkind = 'p' and relname like 'event\\_%'"))
    .rowCount;
}

test("without the setting, the tables stay as they are", async () => {
  const db = await openTestDatabase();
  await maintain(db, { age: { months: 13, days: 0 }, drop: true }, noonOf(10));
  expect(await countDividedTables(db)).toBe(0);
});

test("several workers divide the empty month once, and undo that without the setting", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await Promise.all([maintain(db, RULE, noonOf(10)), maintain(db, RULE, noonOf(10))]);
  expect(await partsOfMonth(db)).toEqual(["/api from 1: 8 9 10 11 12", "/devices/* from 1: 8 9 10 11 12"]);

  await maintain(db, KEEP_FOREVER, noonOf(10));
  expect(await countDividedTables(db)).toBe(0);
  expect(await listShortParts(db)).toEqual([]);
});

test("every future month is divided, and a connection counts the tables that have rows", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await maintain(db, shortRule(1, "/api"), noonOf(1));
  const spans = (await listPartitions(db.pool)).flatMap(({ from, before }) =>
    from < MONTH ? [] : { from, before },
  );
  expect(await listShortParts(db)).toMatchObject(spans);
  const { partitions } = await withOwnConnection(database.url, "test", 30_000, (client) =>
    inspectConnection(client, database.url, 30_000),
  );
  const leaves = await db.pool.query("select from pg_partition_tree('events.event') where isleaf");
  expect(partitions["events.event"]).toBe(leaves.rowCount);
});

test("a pattern with quotes and backslashes matches only its own sources", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(1, "/it's\\$1/*");
  await maintain(db, rule, noonOf(10));
  await append(
    db,
    { id: "short", source: "/it's\\$1/é", time: noonOf(10) },
    { id: "long", source: "/it's", time: noonOf(10) },
  );
  await maintain(db, rule, noonOf(12));
  expect(await patternsById(db)).toEqual({ long: null });
});

test("a month ends early for each new source whose events it has, and those events keep their retention", async () => {
  const db = await openTestDatabase();
  await append(db, { id: "before", source: "/api", time: noonOf(9) });
  await maintain(db, shortRule(2, "/api"), noonOf(10));
  await append(
    db,
    { id: "too soon", source: "/api", time: noonOf(11) },
    { id: "unlisted", source: "/devices/1", time: noonOf(12) },
    { id: "api", source: "/api", time: noonOf(12) },
  );
  await maintain(db, shortRule(2, "/api"), noonOf(12));
  await maintain(db, RULE, noonOf(12));
  expect(await partsOfMonth(db)).toEqual([
    "/api from 12: 12 13",
    "/api from 14: 14",
    "/devices/* from 14: 14",
  ]);
  await append(
    db,
    { id: "early", source: "/devices/1", time: noonOf(13) },
    { id: "device", source: "/devices/1", time: noonOf(14) },
  );
  const long = { before: null, "too soon": null, unlisted: null, early: null };
  expect(await patternsById(db)).toEqual({ ...long, api: "/api", device: "/devices/*" });
  const parts = await listShortParts(db);
  expect([11, 13, 14].map((day) => findParts(parts, "/api", noonOf(day))[0]?.from)).toEqual([
    undefined,
    MONTH + 11 * DAY_MS,
    MONTH + 13 * DAY_MS,
  ]);

  await maintain(db, RULE, noonOf(20));
  expect(await patternsById(db)).toEqual(long);
});

test("a month with other events gains a part for each new source at once, and its totals stay right", async () => {
  const db = await openTestDatabase();
  await append(db, { id: "order", source: "/orders", time: noonOf(9) });
  await groupRows(db, { extensions: [], minOffsets: 1 });
  await maintain(db, shortRule(2, "/api"), noonOf(10));
  await append(db, { id: "api", source: "/api", time: noonOf(10) });
  await maintain(db, RULE, noonOf(10));
  await append(db, { id: "device", source: "/devices/1", time: noonOf(10) });
  expect(await patternsById(db)).toEqual({ order: null, api: "/api", device: "/devices/*" });
  await maintain(db, RULE, noonOf(13));
  expect(await sumsFromGroups(db)).toEqual({ "/orders": [1, 1] });
});

test("several workers follow a change of the rule at once, and none fails", async () => {
  const db = await openTestDatabase();
  for (const rule of [RULE, shortRule(2, "/web"), KEEP_FOREVER])
    await Promise.all([1, 2, 3].map(() => maintain(db, rule, noonOf(10))));
  expect(await listShortParts(db)).toEqual([]);
});

test("a worker that was killed while it ended a month early leaves no constraint on a new day table", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(db, { id: "first", source: "/api", time: noonOf(10) });
  const [part] = await listAttachedParts(db.pool);
  await db.pool.query(
    `alter table events.${part!.partition} add constraint ends_early check (${timeIsIn({ from: MONTH, before: noonOf(11) })}) not valid`,
  );
  expect(await createDays(db, RULE.short!, noonOf(11))).toEqual([]);
  await maintain(db, RULE, noonOf(11));
  await append(db, { id: "later", source: "/api", time: noonOf(13) });
  expect(await patternsById(db)).toEqual({ first: "/api", later: "/api" });
});

test("a month does not end before a day table that has an event", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(db, { id: "ahead", source: "/api", time: noonOf(12) });
  const [part] = await listAttachedParts(db.pool);
  await expect(transaction(db, (tx) => endPartsAt(tx, part!.partition, MONTH + 11 * DAY_MS))).rejects.toThrow(
    "has events",
  );
});

test("a worker removes only the parts that its rule covers whole", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(
    db,
    { id: "api", source: "/api", time: noonOf(10) },
    { id: "device", source: "/devices/1", time: noonOf(10) },
  );
  for (const rule of [KEEP_FOREVER, shortRule(2, "/devices/1")]) await maintain(db, rule, noonOf(20));
  expect(await patternsById(db)).toEqual({ api: "/api", device: "/devices/*" });
  await maintain(db, shortRule(2, "/dev*"), noonOf(20));
  expect(await patternsById(db)).toEqual({ api: "/api" });
});

test("status counts the events that stay after an item was narrowed, and says why", async () => {
  const db = await openTestDatabase();
  await append(db, { id: "earlier", source: "/devices/7", time: MONTH - 1 });
  await maintain(db, RULE, noonOf(10));
  const devices = [7, 7, 8].map((n, index) => ({
    id: `${index}`,
    source: `/devices/${n}`,
    time: noonOf(10),
  }));
  await append(db, ...devices);
  await maintain(db, shortRule(2, "/devices/7"), noonOf(10));
  const plan = await createMeasurePlan(db, {}, createEventStore(db))(new AbortController().signal);
  expect(noteKeptLonger(plan!)[0]!.message.split(/(?<=\.) /)).toEqual([
    "1 event of /devices/7 has the long retention, because it occurred before the short retention began for that source, or while it was interrupted.",
    "2 events of /devices/7 have the long retention, because they went into the tables or indices of a wider item, which is no longer listed.",
    "Weir keeps events forever, unless the short retention applies.",
  ]);
});

test("status says that the days of a source that is no longer listed go with their table partition", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(db, { id: "api", source: "/api", time: noonOf(10) });
  const rule = { age: { months: 0, days: 5 }, drop: true };
  await maintain(db, rule, noonOf(10));
  const store = { short: { measureDays: () => measureShortDays(db) }, measurePeriods: async () => [] };
  const plan = await createMeasurePlan(db, store, createEventStore(db))(new AbortController().signal);
  const { before } = plan!.periods[0]!;
  await maintain(db, rule, before + 4.5 * DAY_MS);
  expect((await storedEvents(db)).size).toBe(1);
  await maintain(db, rule, before + 5.5 * DAY_MS);
  expect((await storedEvents(db)).size).toBe(0);
});

test("a new day table takes its rows from the late table, unless they are many", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(5, "/api");
  await maintain(db, rule, noonOf(2));
  const many = Array.from({ length: 5_001 }, (_, index) => ({
    id: `${index}`,
    source: "/api",
    time: noonOf(6),
  }));
  await append(db, { id: "few", source: "/api", time: noonOf(5) }, ...many);
  await maintain(db, rule, noonOf(5));
  expect(await partsOfMonth(db)).toEqual(["/api from 1: 1 2 3 4 5 7"]);
  expect((await storedEvents(db)).size).toBe(5_002);
  await maintain(db, rule, noonOf(12));
  expect(await patternsById(db)).toEqual({});
});

test("the space of a late table counts towards the days of its events", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(db, ...[20, 25].map((day) => ({ id: `${day}`, source: "/api", time: noonOf(day) })));
  const days = await measureShortDays(db);
  expect(days.map(({ pattern, from }) => `${pattern} ${dayNumber(from)}`)).toEqual(["/api 20", "/api 25"]);
});

test("day tables do not pile up while they cannot be dropped", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(7, "/a", "/b", "/c", "/d");
  await maintain(db, rule, noonOf(10));
  const [part] = await listAttachedParts(db.pool);
  await db.pool.query(`create view report as table events.${dayTable(part!, noonOf(3))}`);
  await expect(maintain(db, rule, noonOf(11))).rejects.toThrow("other objects depend on");
  expect((await listAttachedParts(db.pool)).flatMap(({ days }) => days)).toHaveLength(40);
});

test("a month's parts go with its last day, and what arrives after that is kept", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, MONTH_END - 1);
  await append(
    db,
    { id: "last", source: "/api", time: MONTH_END - 1 },
    { id: "first", source: "/api", time: MONTH_END },
  );
  await maintain(db, RULE, MONTH_END + 2 * DAY_MS);
  expect(await partsOfMonth(db)).toEqual([]);
  await append(db, { id: "after", source: "/api", time: MONTH_END - 1 });
  await maintain(db, RULE, MONTH_END + 2 * DAY_MS);
  expect(await patternsById(db)).toEqual({ after: null, first: "/api" });
  expect(findParts(await listShortParts(db), "/api", MONTH_END - 1)).toMatchObject([
    { isDropped: true, removedBefore: MONTH_END },
  ]);
});

test("a part that is dropped has expired whole, although its last days had no tables", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await maintain(db, RULE, MONTH_END + 2 * DAY_MS);
  expect((await listShortParts(db))[0]).toMatchObject({ expiredBefore: MONTH_END, removedBefore: undefined });
});

test.each([true, false])("the long retention removes a divided month, with drop: %s", async (drop) => {
  const db = await openTestDatabase();
  await maintain(db, RULE, noonOf(10));
  await append(
    db,
    { id: "api", source: "/api", time: noonOf(10) },
    { id: "order", source: "/orders", time: noonOf(10) },
  );
  await expire(db, new Date(MONTH_END), { drop });
  expect(await patternsById(db)).toEqual({});
  expect((await listPartitions(db.pool))[0]!.from).toBe(MONTH_END);
  expect(await partsOfMonth(db)).toEqual([]);
  const store = createEventStore(db);
  const { detached } = await store.usage();
  expect([detached.count, detached.bytes > 0]).toEqual(drop ? [0, false] : [1, true]);
  expect(await store.retained("events")).toMatchObject({ hasRemovedEvents: true });
});

test("sizes, statistics and the term index cover the tables below a month", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url, { poolSize: 1 });
  await maintain(db, RULE, noonOf(10));
  const sources = ["/api", "/devices/1", "/orders"];
  await append(
    db,
    ...Array.from({ length: 4_500 }, (_, n) => ({
      id: `${n}`,
      source: sources[n % 3]!,
      time: noonOf(9) + n,
    })),
  );
  await db.pool.query("select pg_stat_force_next_flush()");
  expect((await mergeTerms(db))!.bytes).toBeGreaterThan(0);
  await maintain(db, RULE, noonOf(10));

  const [period] = (await storeStatistics(db)).periods;
  expect(period).toMatchObject({ from: MONTH, rows: 4_500 });
  const common =
    "select most_common_vals::text::text[] as sources from pg_stats where tablename ~ '^event_2' and attname = 'source'";
  expect((await db.pool.query(common)).rows).toEqual([{ sources }]);
  const [days, months] = [await measureShortDays(db), await measurePartitions(db)];
  expect(days.map(({ pattern, from }) => [pattern, dayNumber(from)])).toEqual([
    ["/api", 9],
    ["/devices/*", 9],
  ]);
  expect(months).toHaveLength(1);
  expect(months[0]!.bytes).toBeLessThan(1.5 * days[0]!.bytes);
  const all = months[0]!.bytes + days[0]!.bytes + days[1]!.bytes;
  expect((await createEventStore(db).usage()).bytes).toBeGreaterThan(all);
  expect((await measureEvents(db)).bytes).toBeGreaterThan(all);
});

test.skipIf(findPgDump() === undefined || pgRestore === undefined)(
  "the short retention continues in a database that was loaded from a dump",
  async () => {
    await using database = await createTestDatabase();
    await using db = openDatabase(database.url);
    await maintain(db, RULE, noonOf(10));
    await append(
      db,
      ...["/api", "/api/v2", "/devices/1"].map((source) => ({ id: source, source, time: noonOf(10) })),
    );
    await groupRows(db, { extensions: [], minOffsets: 1 });
    await using loaded = await createEmptyDatabase();
    const input = execFileSync("pg_dump", ["--format=custom", database.url], { maxBuffer: Infinity });
    execFileSync(pgRestore![0], ["--exit-on-error", "--dbname", loaded.url], { input });
    await using copy = openDatabase(loaded.url);
    expect(await patternsById(copy)).toEqual(await patternsById(db));
    await maintain(copy, RULE, noonOf(13));
    expect(await patternsById(copy)).toEqual({ "/api/v2": null });
    expect(await sumsFromGroups(copy)).toEqual({ "/api/v2": [1, 1] });
  },
);
