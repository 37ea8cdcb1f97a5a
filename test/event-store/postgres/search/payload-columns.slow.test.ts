import { join } from "node:path";
import { expect, test, vi } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { TIME_UNITS } from "#core/aggregate/names.ts";
import { type Totals } from "#core/aggregate/result.ts";
import { type StoredEvent } from "#core/event.ts";
import { type AggregateQuery } from "#core/store/search.ts";
import { limitedToViewer } from "#core/tenants/visibility.ts";
import { summaryOf, totalsOfAll } from "#core/testing/aggregation.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { createRollUp } from "#event-store/postgres/maintenance/roll-up.ts";
import { backfillPayloads } from "#event-store/postgres/search/row-groups/backfill.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { listGroups } from "#event-store/postgres/search/row-groups/list.ts";
import { mergeSmallGroups } from "#event-store/postgres/search/row-groups/merge.ts";
import { createGroupSource } from "#event-store/postgres/search/row-groups/source.ts";
import { exportEvents } from "#event-store/postgres/search/search.ts";
import { aggregateGroups } from "#event-store/row-groups/aggregate/aggregate.ts";
import { cacheOf } from "#event-store/row-groups/cache.ts";
import { STEP_BYTES } from "#event-store/row-groups/collect.ts";
import { loadGroups } from "#event-store/row-groups/load.ts";
import { MAX_EVENT_ELEMENTS } from "#event-store/row-groups/payloads/list-column.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { erase } from "../../../support/event-store/fixture.ts";
import {
  ACME,
  at,
  awkwardEvents,
  DAY_MS,
  NOW,
  QUESTIONS,
  queryOf,
  resultOf,
} from "../../../support/event-store/statistics-cases.ts";
import { silentLogger as log } from "../../../support/logger.ts";
import { expire } from "../../../support/persist.ts";
import { type EventSketch, openDatabase } from "../../../support/postgres/fixture.ts";
import { checkOutReleased, RELEASES } from "../../../support/programs/released.ts";
import { recordStatements } from "../../../support/recorded-statements.ts";
import { hasHistory } from "../../../support/repository.ts";
import { createRandom } from "../../../support/random.ts";
import { claim, fill, openRollupDatabase, restart, sketches, store } from "../rollups/fixture.ts";
import { countInColumns } from "./column-counts.ts";
import { aggregateInSql, type SqlRequest, type SqlTotals } from "./plain-sql.ts";

/** Stores events in one partition, after those that are there, and returns them. */
async function append(
  db: Database,
  count: number,
  each: (index: number) => Partial<EventSketch>,
): Promise<StoredEvent[]> {
  const { rows } = await db.pool.query<{ next: number }>(
    "select coalesce(max(high_water), 0)::int as next from consumer.checkpoint",
  );
  const { next } = rows[0]!;
  const events = sketches(next, next + count, (index) => ({ time: at(-DAY_MS + index), ...each(index) }));
  await store(db, await claim(db), events, BigInt(next + count));
  return events;
}

const json = (value: unknown) => ({ data: Buffer.from(JSON.stringify(value)) });

async function groupAll(db: Database): Promise<void> {
  while ((await groupRows(db, { extensions: ["n"], minOffsets: 1 }))!.lag > 0);
}

const NO_LISTS = "id = gen_random_uuid(), list_names = null, list_ends = null, list_columns = null";

/** Makes groups look as if Weir 0.14 had built them. */
async function dropLists(db: Database, where = "true"): Promise<void> {
  await db.pool.query(`update events.row_group set ${NO_LISTS} where ${where}`);
}

/** Makes groups look as if Weir 0.12 had built them. */
async function dropColumns(db: Database, where = "true"): Promise<void> {
  await db.pool.query(`update events.row_group
    set ${NO_LISTS}, payload_names = null, payload_ends = null, payload_columns = null where ${where}`);
}

async function backfillAll(db: Database): Promise<void> {
  while (await backfillPayloads(db, []));
}

async function select<T>(db: Database, text: string): Promise<T[]> {
  return (await db.pool.query<[T]>({ text, rowMode: "array" })).rows.map(([value]) => value);
}

/** Aggregates from the columns, expects what a scan gives, and says how many events were read whole. */
async function compare(db: Database, query: AggregateQuery) {
  using addEvent = vi.spyOn(Aggregation.prototype, "addEvent");
  const steps = aggregateGroups(createGroupSource(db, query), query);
  let step = await steps.next();
  while (!step.done) step = await steps.next();
  const [aggregation, scanned] = [step.value!, addEvent.mock.calls.length];
  const expected = new Aggregation(query.plan);
  for await (const { events } of exportEvents(db, { ...query, order: "time", after: undefined }))
    for (const event of events) expected.addEvent(event);
  expect(resultOf(aggregation)).toEqual(resultOf(expected));
  expect(totalsOfAll(aggregation)).toEqual(totalsOfAll(expected));
  return { aggregation, scanned };
}

const scannedFor = async (db: Database, ...question: Parameters<typeof queryOf>): Promise<number> =>
  (await compare(db, queryOf(...question))).scanned;

/** Expects columns, a scan and plain SQL to give the same groups in the same order. Returns `percentileError`. */
async function compareWithSql(db: Database, text: string, question: SqlRequest): Promise<number> {
  const field = question.percentileOf;
  const request = { ...question, sum: field, avg: field, min: field, max: field };
  const query = queryOf(text, request);
  const { aggregation } = await compare(db, query);
  const { totals, percentileError } = summaryOf(aggregation);
  // Only numbers with more digits than a double holds are rounded here.
  const rounded = (each: SqlTotals) =>
    percentileError === 0 ? each : { ...each, percentiles: each.percentiles.map(Number) };
  const asInSql = (key: SqlTotals["key"], { count, sum, min, max, percentiles, distinct }: Totals) =>
    rounded({
      key,
      count,
      sum: sum!,
      min: min ?? null,
      max: max ?? null,
      percentiles: Object.values(percentiles!),
      distinct: distinct!,
    });
  const expected = await aggregateInSql(db, query, request);
  expect(resultOf(aggregation).map((group) => asInSql(group.key, group))).toEqual(
    expected.groups.map(rounded),
  );
  expect(asInSql([], totals)).toEqual(rounded(expected.totals));
  expect(aggregation.groups.size).toBe(expected.groupCount);
  return percentileError;
}

const RANKS = [50, 0, 100, 25, 99.9, 12.5];
const SQL_QUESTIONS: readonly (readonly [filter: string, request: Omit<SqlRequest, "percentiles">])[] = [
  ["", { groupBy: ["type"], percentileOf: "data.v", distinct: "data.v", orderBy: "key" }],
  [
    "data.v = null OR data.tiny < 1 OR data.k = c*",
    { groupBy: ["type"], percentileOf: "data.wide", distinct: "data.wide", orderBy: "min desc" },
  ],
  [
    "NOT data.v > 1",
    { groupBy: ["data.v"], percentileOf: "data.tiny", distinct: "subject", orderBy: "p25 desc", limit: 20 },
  ],
  ["", { groupBy: ["data.v", "subject"], percentileOf: "data.same", distinct: "type", orderBy: "key desc" }],
  // Most of these groups tie, and many have no number.
  ["", { groupBy: ["data.odd"], percentileOf: "data.same", distinct: "data.k", orderBy: "avg" }],
  [
    "",
    {
      groupBy: ["data.k", "data.v"],
      percentileOf: "data.cents",
      distinct: "data.cents",
      orderBy: "distinct desc",
      limit: 33,
    },
  ],
];

async function expectAgreement(db: Database): Promise<void> {
  for (const question of QUESTIONS) await compare(db, queryOf(...question));
  for (const [text, request] of SQL_QUESTIONS) {
    const error = await compareWithSql(db, text, { ...request, percentiles: RANKS });
    expect(error).toBe(request.percentileOf === "data.v" ? Number.EPSILON : 0);
  }
}

test(
  "columns, scans and plain SQL agree on awkward payloads, through late events, erasure, retention and a restart",
  { timeout: 180_000 },
  async () => {
    const { db, url } = await openRollupDatabase();
    const first = await append(db, 500, awkwardEvents(1));
    await append(db, 40, awkwardEvents(2, -100));
    await groupAll(db);
    await expectAgreement(db);
    const { aggregation, scanned } = await compare(db, queryOf(...QUESTIONS[0]!));
    expect([aggregation.count, scanned < aggregation.count / 4]).toEqual([540, true]);

    const late = await append(db, 60, awkwardEvents(3));
    await expectAgreement(db);
    await groupAll(db);
    const ungrouped = [
      ...(await append(db, 10, awkwardEvents(4))),
      ...(await append(db, 10, awkwardEvents(6, -100))),
    ];
    // This caches the ungrouped events, of which one is then erased and half expire.
    await expectAgreement(db);
    const erased = [...first, ...late, ...ungrouped.toReversed().slice(4)].filter(
      (_, index) => index % 25 === 0,
    );
    await erase({ db, store: createEventStore(db) }, erased, NOW);
    await expectAgreement(db);

    await dropColumns(db, "events % 3 = 1");
    await dropLists(db, "events % 3 = 2");
    await expectAgreement(db);
    await backfillAll(db);
    await expire(db, new Date(NOW - 60 * DAY_MS));
    await restart(db, 620);
    await append(db, 30, awkwardEvents(5));
    await expectAgreement(db);
    await groupAll(db);
    await using restarted = openDatabase(url);
    for (const each of [db, restarted]) await expectAgreement(each);
    expect(totalsOfAll((await compare(restarted, queryOf("", {}))).aggregation)).toMatchObject({
      count: 600,
      erased: erased.length,
    });
  },
);

const CLOCK_CHANGES = [
  ["Europe/Berlin", "2025-03-30T01:00:00Z", "2025-10-26T01:00:00Z"],
  // The clock moves by half an hour.
  ["Australia/Lord_Howe", "2025-04-05T15:00:00Z", "2025-10-04T15:30:00Z"],
  // It moves at midnight, so one day starts at 01:00.
  ["America/Santiago", "2025-04-06T03:00:00Z", "2025-09-07T04:00:00Z"],
  // The offset is 45 minutes off the hour. This clock never moves, but a week starts in one year and ends in the next.
  ["Asia/Kathmandu", "2024-12-29T18:15:00Z", "2024-12-31T18:15:00Z"],
] as const;
const ORDERS = ["key", "key desc", "count desc", "p50", "distinct", "sum desc", "max"];

test("columns, scans and plain SQL agree on every period around changes of the clock", async () => {
  const { db } = await openRollupDatabase();
  const random = createRandom(6);
  const changes = CLOCK_CHANGES.flatMap(([, ...times]) => times.map(Date.parse));
  const payloadOf = awkwardEvents(7);
  const nearChange = (index: number) => {
    // Events fall on the starts of periods and just before them, within hours of a change or within days.
    const steps = (random.below(41) - 20) * random.pick([1, 1, 24]);
    const time = random.pick(changes) + steps * 300_000 - random.below(2);
    return { ...payloadOf(index), time: new Date(time).toISOString(), acceptTime: time };
  };
  await append(db, 400, nearChange);
  await groupAll(db);
  await append(db, 20, nearChange);
  for (const [timeZone] of CLOCK_CHANGES)
    for (const unit of TIME_UNITS) {
      const error = await compareWithSql(db, "", {
        groupBy: random.pick([[unit], [unit, "type"], ["data.k", unit]]),
        timeZone,
        percentileOf: "data.cents",
        percentiles: RANKS,
        distinct: "data.v",
        orderBy: random.pick(ORDERS),
        ...(random.chance(0.3) && { limit: 1 + random.below(50) }),
      });
      expect(error).toBe(0);
    }
});

const SUM = { groupBy: ["data.k"], sum: "data.v", latest: true };
const plain = (index: number) => json({ k: `c${index % 3}`, v: index / 4 });

test("only the events of a group without columns are scanned, and a worker then gives it columns", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 600, (index) => ({ time: at(-DAY_MS + index * 1_000), ...plain(index) }));
  await groupAll(db);
  expect(await scannedFor(db, "", SUM)).toBe(0);
  await append(db, 2, (index) => ({
    time: at(-DAY_MS + (index - 600) * 500_000),
    subject: "late",
    ...plain(index),
  }));
  await groupAll(db);
  await dropColumns(db, "events = 2");
  // Each shares its time with one other event.
  expect(await scannedFor(db, "", SUM)).toBe(4);

  const [large] = await select(db, "select id from events.row_group where events = 600");
  const stopping = new AbortController();
  const running = createRollUp({ db, log, telemetry: createTelemetry(log) }).run(stopping.signal);
  try {
    await expect
      .poll(() => select(db, "select id from events.row_group where payload_ends is null"))
      .toEqual([]);
  } finally {
    stopping.abort();
    await running;
  }
  expect(await scannedFor(db, "", SUM)).toBe(0);
  expect(await select(db, "select id from events.row_group where events > 2")).toEqual([large]);
});

test("a viewer's aggregation scans nothing, unless its types may be those of Weir's own events", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 20, (index) => ({ type: "paid", subject: `s${index % 2}`, ...plain(index) }));
  await groupAll(db);
  const viewerOf = (...types: string[]) => limitedToViewer(types, filterOf("subject = s1")!);
  expect(await scannedFor(db, "", SUM, viewerOf("pa*", "weird"))).toBe(0);
  const ofViewer = queryOf("", SUM, viewerOf("paid", "we*"));
  const steps = aggregateGroups(createGroupSource(db, ofViewer), ofViewer);
  expect(await steps.next()).toEqual({ done: true, value: undefined });
});

test("a bound on receive_time scans only the events whose time is on its other side", async () => {
  const { db } = await openRollupDatabase();
  const bound = -DAY_MS / 2;
  const distances = [-3_600_000, -60_001, -60_000, -1, 0, 1, 60_000, 60_001, 3_600_000];
  const pairs = distances.flatMap((time) => distances.map((received) => ({ time, received })));
  await append(db, 600, (index) => {
    // The others are received at once, and keep the scanned times apart.
    const { time, received } = pairs[index] ?? {
      time: (index - 340.5) * 20_000,
      received: (index - 340.5) * 20_000,
    };
    return { time: at(bound + time), acceptTime: NOW + bound + received, ...plain(index) };
  });
  await groupAll(db);
  for (const op of ["<", "<=", "=", ">=", ">"])
    for (const moment of [at(bound), at(bound).replace("Z", "500Z")])
      expect(await scannedFor(db, `receive_time ${op} "${moment}"`, SUM)).toBeLessThan(pairs.length);
});

test("ungrouped events are read once, and again after each change to them", async () => {
  const { db: plainDb } = await openRollupDatabase();
  const db = recordStatements(plainDb);
  const ask = async () => {
    const before = db.statements.length;
    const { aggregation, scanned } = await compare(db, queryOf("", SUM));
    const reads = db.statements.slice(before).filter(({ text }) => text.includes("last_offset")).length;
    return { count: aggregation.count, scanned, reads };
  };
  const events = await append(plainDb, 200, (index) => ({
    ...(index < 5 && { time: at(-100 * DAY_MS), acceptTime: NOW - 100 * DAY_MS }),
    ...plain(index),
  }));
  expect(await ask()).toEqual({ count: 200, scanned: 0, reads: 1 });
  expect(await ask()).toEqual({ count: 200, scanned: 0, reads: 0 });
  await append(plainDb, 1, plain);
  expect(await ask()).toEqual({ count: 201, scanned: 0, reads: 1 });
  await erase({ db: plainDb, store: createEventStore(plainDb) }, [events[70]!], NOW);
  expect(await ask()).toEqual({ count: 201, scanned: 0, reads: 1 });
  await expire(plainDb, new Date(NOW - 60 * DAY_MS));
  expect(await ask()).toMatchObject({ count: 196, scanned: 0 });
  // After a rewind, the same offsets have other events.
  await restart(plainDb, 64);
  const others = sketches(64, 128, (index) => ({
    id: `other-${index}`,
    time: at(-DAY_MS),
    ...plain(index + 1),
  }));
  await store(plainDb, await claim(plainDb), others, 128n);
  expect(await ask()).toEqual({ count: 260, scanned: 0, reads: 1 });
  await groupAll(plainDb);
  expect(await ask()).toEqual({ count: 260, scanned: 0, reads: 0 });
});

test("an ungrouped event that is erased after it was listed does not mix two states of its group", async () => {
  const { db } = await openRollupDatabase();
  const events = await append(db, 10, plain);
  const range = { from: -Infinity, before: Infinity };
  const { groups } = (await listGroups(db, { range, maxUngrouped: 10 }, undefined))!;
  await erase({ db, store: createEventStore(db) }, [events[3]!], NOW);
  const batches = loadGroups(
    createGroupSource(db, { filter: undefined, now: NOW }),
    groups,
    () => ({ parts: ["type"], times: "exact" }),
    undefined,
  );
  expect((await Array.fromAsync(batches)).flat().map(({ group }) => group)).toEqual([undefined]);
});

test("events that differ only in their payloads get their columns, whichever groups they are in", async () => {
  const { db } = await openRollupDatabase();
  for (const count of [30, 20, 10]) {
    await append(db, count, (index) => ({ time: at(-DAY_MS + (index % 4)), ...plain(index) }));
    await groupAll(db);
  }
  await dropColumns(db, "events <> 20");
  await backfillAll(db);
  expect(await scannedFor(db, "", SUM)).toBe(0);
});

test("a worker does not try forever to add columns where too many events share a time", async () => {
  const { db } = await openRollupDatabase();
  await fill(db, 0, 0);
  await db.pool.query(
    `insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
     select $1, $1, n, 0, 0, '/s', n, 't', 'events', 'alice', '{}', '{}', '{}' from generate_series(0, 32999) as n`,
    [at(-DAY_MS)],
  );
  await db.pool.query("update consumer.checkpoint set next_offset = 33000, high_water = 33000");
  await groupAll(db);
  const count = async (text: string) =>
    (await countInColumns(db, { filter: filterOf(text), now: NOW }))?.total;
  await dropLists(db, "events < 8192");
  await backfillAll(db);
  // The payload columns that such a group has are kept.
  expect(await select(db, "select from events.row_group where list_ends is null")).toEqual([]);
  expect(await count("NOT data.v:*")).toBe(33_000);
  expect(await count("NOT data.v[*]:*")).toBeUndefined();
  await dropColumns(db, "events < 8192");
  await backfillAll(db);
  expect([await count("type = t"), await count("NOT data.v:*")]).toEqual([33_000, undefined]);
});

test("an erased value and an erased member name leave the columns", async () => {
  const { db } = await openRollupDatabase();
  const secret = json({ k: "zeppelin", v: -123_456_789, "ada@example.com": { v: 1 } });
  const events = await append(db, 20, (index) => (index === 7 ? secret : plain(index)));
  await groupAll(db);
  const lowest = Buffer.from(Float64Array.of(-12_345_678_900).buffer);
  const traces = async (): Promise<boolean[]> => {
    const { rows } = await db.pool.query(
      "select payload_names::text as names, payload_columns from events.row_group",
    );
    const all = Buffer.concat(rows.flatMap((row) => [Buffer.from(row.names), row.payload_columns]));
    return ["zeppelin", "ada@example.com", lowest].map((trace) => all.includes(trace));
  };
  expect(await traces()).toEqual([true, true, true]);
  expect(await scannedFor(db, "", SUM)).toBe(0);
  await erase({ db, store: createEventStore(db) }, [events[7]!], NOW);
  expect(await traces()).toEqual([false, false, false]);
  expect(await scannedFor(db, "", SUM)).toBe(0);
});

const REVENUE = { groupBy: ["data.lines[*].sku"], sum: "data.lines[*].cents" };
const orderOf = (index: number, length: number = 1 + (index % 5)) =>
  json({
    v: index,
    lines: Array.from({ length }, (_, line) => ({ sku: `p${(index + line) % 4}`, cents: line })),
  });

test("paths through an array scan only the events of a group without list columns, until a worker rebuilds it", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 100, (index) => orderOf(index));
  expect(await scannedFor(db, "data.lines[*].sku = p1", REVENUE)).toBe(0);
  await groupAll(db);
  expect(await scannedFor(db, "data.lines[*].sku = p1", REVENUE)).toBe(0);
  await dropLists(db);
  await append(db, 300, (index) => orderOf(index));
  await groupAll(db);
  expect(await scannedFor(db, "", REVENUE)).toBe(100);
  expect(await scannedFor(db, "", { sum: "data.v" })).toBe(0);
  await backfillAll(db);
  expect(await scannedFor(db, "", REVENUE)).toBe(0);
});

test("joining small groups with and without list columns gives a group that has them for all its events", async () => {
  const { db } = await openRollupDatabase();
  for (const count of [10, 20]) {
    await append(db, count, (index) => orderOf(index));
    await groupAll(db);
  }
  await dropLists(db, "events = 10");
  await mergeSmallGroups(db, new Date(NOW - DAY_MS), new AbortController().signal);
  expect(await select(db, "select events from events.row_group")).toEqual([30]);
  expect(await scannedFor(db, "", REVENUE)).toBe(0);
});

test("only the events with a very long array are scanned, and only for the paths through that array", async () => {
  const { db } = await openRollupDatabase();
  const long = (length: number) => Array.from({ length }, () => ({ cents: 1, rare: 1, parts: [1] }));
  const unusual = new Map<number, object>([
    [10, { lines: long(MAX_EVENT_ELEMENTS) }],
    [30, { lines: [...long(MAX_EVENT_ELEMENTS), { only: 1, parts: [1] }], fees: [1] }],
    [50, { lines: [{ cents: 1, parts: Array<number>(100_000).fill(1) }] }],
  ]);
  const events = await append(db, 100, (index) =>
    unusual.has(index) ? json(unusual.get(index)) : orderOf(index),
  );
  const expectScans = async (): Promise<void> => {
    expect(await scannedFor(db, "", REVENUE)).toBe(1);
    expect(await scannedFor(db, "data.lines[*].parts[*]:*", { sum: "data.lines[*].parts[*]" })).toBe(2);
    expect(await scannedFor(db, "", { sum: "data.lines[*].only" })).toBeLessThanOrEqual(2);
    expect(await scannedFor(db, "", { sum: "data.fees[*]", max: "data.v" })).toBe(0);
  };
  await expectScans();
  await groupAll(db);
  await expectScans();
  await erase({ db, store: createEventStore(db) }, [events[10]!], NOW);
  expect(await scannedFor(db, "", { sum: "data.lines[*].rare" })).toBe(2);
});

test("a group ends before an array overflows, unless it would be small", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 1_500, (index) => orderOf(index, 50));
  await groupAll(db);
  expect(await select(db, "select events from events.row_group order by 1")).toEqual([209, 1_291]);
  expect(await scannedFor(db, "", REVENUE)).toBe(0);
  await append(db, 200, (index) =>
    json({ long: Array.from({ length: 400 }, (_, n) => 1_000_000_000 + n + index) }),
  );
  await groupAll(db);
  expect(await scannedFor(db, "", { sum: "data.long[*]" })).toBe(200 - Math.floor(MAX_ELEMENTS / 400));
});

/** Erases an order, and expects that nothing of it stays in the row groups. */
async function expectErasedFromLists(db: Database, eraser: Parameters<typeof erase>[0]): Promise<void> {
  const secret = json({ lines: [{ sku: "zeppelin", cents: -123_456_789, "ada@example.com": [1] }] });
  const events = await append(db, 20, (index) => (index === 7 ? secret : orderOf(index)));
  await groupAll(db);
  const lowest = Buffer.from(Float64Array.of(-123_456_789).buffer);
  const traces = async (): Promise<boolean[]> => {
    const stored = await select<Buffer>(
      db,
      "select convert_to(list_names::text, 'UTF8') || list_columns from events.row_group where list_ends is not null",
    );
    return ["zeppelin", "ada@example.com", lowest].map((trace) => Buffer.concat(stored).includes(trace));
  };
  expect(await traces()).toEqual([true, true, true]);
  expect(await scannedFor(db, "", REVENUE)).toBe(0);
  await erase(eraser, [events[7]!], NOW);
  expect(await traces()).toEqual([false, false, false]);
}

test("an erased value and an erased member name leave the list columns", async () => {
  const { db } = await openRollupDatabase();
  await expectErasedFromLists(db, { db, store: createEventStore(db) });
  expect(await scannedFor(db, "", REVENUE)).toBe(0);
});

test.runIf(hasHistory())(
  "an erasure by Weir 0.14 leaves nothing in the list columns, and sums stay right",
  async () => {
    const { db, url } = await openRollupDatabase();
    using released = await checkOutReleased(RELEASES["0.14.0"]);
    const entry = join(released.root, "lib/event-store/postgres/index.ts");
    const old = (await import(entry)) as { readonly createEventStore: typeof createEventStore };
    // Its prepared statements have the same names as this checkout's, so it needs connections of its own.
    await using oldDb = openDatabase(url);
    await expectErasedFromLists(db, { db: oldDb, store: old.createEventStore(oldDb) });
    expect(await scannedFor(db, "", REVENUE)).toBe(20);
    await backfillAll(db);
    expect(await scannedFor(db, "", REVENUE)).toBe(0);
  },
);

test("one tenant's many paths and long values cause scans, and only of the events that exceed a limit", async () => {
  const { db } = await openRollupDatabase();
  const many = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, n) => [`p${n}`, n]));
  const noisy = new Map<number, object>([
    [1, { k: "x".repeat(65), byId: many(300) }],
    [50, many(5_000)],
  ]);
  await append(db, 100, (index) => ({
    type: "paid",
    extensions: new Map([["tenant", noisy.has(index) ? "other" : "acme"]]),
    ...json(
      noisy.get(index) ?? {
        k: "c",
        v: index,
        ...(index % 10 === 9 && { [index < 50 ? "early" : "late"]: 1 }),
      },
    ),
  }));
  await groupAll(db);
  expect(await scannedFor(db, "", SUM)).toBe(1);
  expect(await scannedFor(db, "", SUM, ACME)).toBe(0);
  expect(await scannedFor(db, "", { sum: "data.early" })).toBe(0);
  expect(await scannedFor(db, "", { sum: "data.late" }, ACME)).toBe(5);
  expect(await scannedFor(db, "", { sum: "data.byId.p299", max: "data.p4999" })).toBe(7);

  const total = async (...question: Parameters<typeof queryOf>) =>
    (await countInColumns(db, queryOf(...question)))?.total;
  expect(await total("data.v >= 90", {})).toBe(10);
  expect(await total("data.k = c", {}, ACME)).toBe(98);
  expect([await total("data.k = x*", {}), await total("data.late = 1", {})]).toEqual([undefined, undefined]);
});

test("a group's distinct values are limited, and the paths that take the most lose theirs first", async () => {
  const { db } = await openRollupDatabase();
  const id = (index: number, length: number): string => String(index).padStart(length, "x");
  await append(db, 400, (index) => json({ device: id(index, 36), trace: id(index, 64) }));
  await groupAll(db);
  expect(await scannedFor(db, "", { groupBy: ["data.device"] })).toBe(0);
  expect(await scannedFor(db, "", { groupBy: ["data.trace"] })).toBe(400);
});

test("a payload that an early release stored as unreadable counts as it does in a scan", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 10, plain);
  await db.pool.query(`update events.event set data_form = null where "offset" = 5`);
  await groupAll(db);
  expect(await scannedFor(db, "", SUM)).toBe(1);
});

test("the JSON in a form that Weir 0.12 stored counts as it does in a scan", async () => {
  const { db } = await openRollupDatabase();
  const payload = JSON.stringify({ action: "opened" });
  const datacontenttype = "application/x-www-form-urlencoded";
  await append(db, 10, () => ({
    datacontenttype,
    data: Buffer.from(`payload=${encodeURIComponent(payload)}`),
  }));
  await append(db, 10, (index) => ({
    datacontenttype,
    time: at(index - 1_000),
    data: Buffer.from("action=closed"),
  }));
  const fields = Buffer.from(JSON.stringify({ payload }));
  await db.pool.query(`update events.event set readable_data = $1 where "offset" < 5`, [fields]);
  await groupAll(db);
  expect(await scannedFor(db, "", { groupBy: ["data.action"] })).toBe(5);
});

test("a step reads a limited amount of payloads, both for new events and for groups without columns", async () => {
  const { db } = await openRollupDatabase();
  const [count, bytes] = [20, 1_000_000];
  const events = await append(db, count, (index) => json({ k: "c", v: index, padding: " ".repeat(bytes) }));
  // Ungrouped events with payloads this large are left to a scan, which reads a few at a time.
  expect(await scannedFor(db, "", SUM)).toBe(count);
  const largest = async () =>
    (await select<number>(db, "select max(events) from events.row_group"))[0]! * bytes;
  await groupAll(db);
  expect(await largest()).toBeLessThanOrEqual(STEP_BYTES);
  await dropColumns(db);
  await backfillPayloads(db, []);
  expect(
    await select(db, "select sum(events)::int from events.row_group where payload_ends is null"),
  ).toEqual([4]);
  await backfillAll(db);
  expect(await scannedFor(db, "", SUM)).toBe(0);
  expect(await select(db, "select sum(events)::int from events.row_group")).toEqual([events.length]);
});

test("many days are read in steps, and an erasure between them neither loses nor repeats an event", async () => {
  const { db } = await openRollupDatabase();
  // Each event has a day, and so a group, of its own.
  const events = await append(db, 2_100, (index) => ({ time: at(-(index + 1) * DAY_MS), ...plain(index) }));
  await groupAll(db);
  const query = queryOf("", { sum: "data.v" });
  const run = async (between: (step: number) => Promise<unknown> | undefined) => {
    const steps = aggregateGroups(createGroupSource(db, query), query);
    for (let step = 0; ; step += 1) {
      const next = await steps.next();
      if (next.done) return next.value && totalsOfAll(next.value);
      await between(step);
    }
  };
  const eraseAt = (index: number) => erase({ db, store: createEventStore(db) }, [events[index]!], NOW);
  const sum = (2_099 * 2_100) / 8;
  expect(await run((step) => (step === 0 ? eraseAt(1_000) : undefined))).toMatchObject({
    count: 2_100,
    erased: 1,
    sum: String(sum - 250),
  });
  // A group that has left the cache too cannot be accounted for, so the store must start again.
  const eraseAndEvict = async () => {
    await eraseAt(1);
    cacheOf(db).resize(0);
  };
  expect(await run((step) => (step === 0 ? eraseAndEvict() : undefined))).toBeUndefined();
});

test("a full cache keeps some of its groups, and the answers stay the same", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 300, (index) => ({
    time: at(-(index + 1) * DAY_MS),
    type: `t${index % 7}`,
    ...plain(index),
  }));
  await groupAll(db);
  const question = ["NOT type = t3", { ...SUM, groupBy: ["type"] }] as const;
  expect(await scannedFor(db, ...question)).toBe(0);
  cacheOf(db).resize(cacheOf(db).bytes / 2);
  expect(cacheOf(db).groups.size).toSatisfy((size: number) => size > 0 && size < 300);
  expect(await scannedFor(db, ...question)).toBe(0);
  expect((await countInColumns(db, { filter: filterOf("type = t3 data.v >= 1"), now: NOW }))?.total).toBe(42);
  expect(cacheOf(db).bytes).toBeLessThanOrEqual(cacheOf(db).maxBytes);
});

test("a tenant's progress says nothing about where groups end", async () => {
  const { db } = await openRollupDatabase();
  await append(db, 600, (index) => ({
    type: "paid",
    extensions: new Map([["tenant", "acme"]]),
    ...plain(index),
  }));
  await groupAll(db);
  await dropColumns(db);
  const ofTenant = queryOf("", SUM, ACME);
  const steps = await Array.fromAsync(aggregateGroups(createGroupSource(db, ofTenant), ofTenant));
  expect(new Set(steps.map((step) => JSON.stringify(step)))).toEqual(new Set(['{"count":0}']));
});
