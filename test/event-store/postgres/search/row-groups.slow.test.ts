import * as fc from "fast-check";
import { beforeAll, expect, test } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { type Filter } from "#core/filter/tree.ts";
import { INCOMPLETE_TERM } from "#core/search/terms.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { type ColumnName } from "#event-store/row-groups/group.ts";
import { clearCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { recordStatements } from "../../../support/recorded-statements.ts";
import { filters, storedEvents } from "../../../support/event-store/filter-cases.ts";
import { NOW } from "../../../support/event-store/filter-values.ts";
import { erase } from "../../../support/event-store/fixture.ts";
import { openDatabase, useDatabase } from "../../../support/postgres/fixture.ts";
import { claim, openRollupDatabase, restart, sketches, store } from "../rollups/fixture.ts";
import { expire } from "../../../support/persist.ts";
import { countInColumns } from "./column-counts.ts";

const suite = useDatabase();
const EVENTS = 300;
const COLUMNS = ["type", "source", "subject", "severity", "tags", "ext.tenant", "ext.n"] as const;

let stored: readonly ExaminedEvent[];

/** Stores events in four partitions and advances their checkpoints to `end`. */
async function storeAll(events: readonly StoredEvent[], end: number): Promise<void> {
  for (let partition = 0; partition < 4; partition++) {
    const own = events.filter(({ position }) => position.partition === partition);
    await store(suite.db, await claim(suite.db, partition), own, BigInt(end));
  }
}

beforeAll(async () => {
  // Events with incomplete terms are tested separately.
  const [events = []] = await fc.sample(
    storedEvents(2 * EVENTS).map((all) =>
      all.filter((each) => !examine(each).terms().has(INCOMPLETE_TERM)).slice(0, EVENTS),
    ),
    { numRuns: 1 },
  );
  const middle = events[EVENTS / 2]!.position.offset;
  await storeAll(
    events.filter(({ position }) => position.offset < middle),
    Number(middle),
  );
  await groupRows(suite.db, { extensions: ["tenant", "n"], minOffsets: 1 });
  await storeAll(
    events.filter(({ position }) => position.offset >= middle),
    2 * EVENTS,
  );
  const { rows } = await suite.db.pool.query<{ offset: string }>('select "offset" from events.event');
  const offsets = new Set(rows.map(({ offset }) => Number(offset)));
  // Some events share a primary key, and only the first of those is stored.
  const unique = events.filter(({ position }) => offsets.has(Number(position.offset)));
  const erased = unique.filter((_, index) => index % 15 === 0);
  await erase({ db: suite.db, store: createEventStore(suite.db) }, erased, NOW);
  stored = unique.map((each) => examine(erased.includes(each) ? toErased(each, NOW) : each));
});

function valueOf(event: ExaminedEvent, name: ColumnName): string | undefined {
  const { extensions, ...attributes } = event.stored.event;
  if (name === "severity") return event.severity()?.toString();
  if (name === "tags") return event.tags().join(",") || undefined;
  if (name.startsWith("ext.")) return extensions.get(name.slice(4));
  return attributes[name as "type" | "source" | "subject"];
}

function expected(filter: Filter | undefined): readonly ReadonlyMap<string, number>[] {
  const matches = createEvaluator(filter);
  const events = stored.filter((each) => matches(each, NOW));
  return COLUMNS.map((name) => {
    const counts = new Map<string, number>();
    for (const event of events) {
      const value = valueOf(event, name);
      if (value !== undefined) counts.set(value, (counts.get(value) ?? 0) + 1);
    }
    return counts;
  });
}

test("row groups plus ungrouped rows give exactly the events that a filter matches", async () => {
  expect(stored.length).toBeGreaterThan(EVENTS / 2);
  let [supported, some] = [0, 0];
  await fc.assert(
    fc.property(fc.option(filters, { nil: undefined, freq: 20 }), async (filter) => {
      const found = await countInColumns(suite.db, { filter, now: NOW }, COLUMNS);
      if (found === undefined) return;
      const counts = expected(filter);
      expect(found.counts).toEqual(counts);
      const matches = createEvaluator(filter);
      const total = stored.filter((each) => matches(each, NOW)).length;
      expect(found.total).toBe(total);
      supported += 1;
      if (total > 0 && total < stored.length) some += 1;
    }),
    { numRuns: 1_000 },
  );
  expect(supported).toBeGreaterThan(150);
  expect(some).toBeGreaterThan(50);
}, 120_000);

const GROUPING = { extensions: ["tenant"], minOffsets: 1 };

/** The number of matches in row groups and ungrouped rows; undefined if the groups cannot serve the filter. */
async function total(db: Database, text = ""): Promise<number | undefined> {
  return (await countInColumns(db, { filter: filterOf(text), now: Date.now() }))?.total;
}

async function countRows(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>("select count(*)::int as count from events.event");
  return rows[0]!.count;
}

test("row groups serve a list of more values than they allow conditions", async () => {
  const values = Array.from({ length: 100 }, (_, at) => at).join();
  for (const text of [`type IN (paid,${values})`, `type = paid OR NOT type IN (${values})`]) {
    const matches = createEvaluator(filterOf(text));
    expect(await total(suite.db, text)).toBe(stored.filter((each) => matches(each, NOW)).length);
  }
});

test("each row is counted once, even if the consumer group is rewound or its checkpoints are cleared", async () => {
  const { db } = await openRollupDatabase();
  const events = sketches(0, 60);
  const steps: [number, number, (() => Promise<unknown>)?][] = [
    [0, 10],
    [20, 30, () => restart(db, 20)],
    [5, 25, () => restart(db, 5)],
    [15, 50, () => transaction(db, (tx) => clearCheckpoints(tx, createEventStore(db), "persist"))],
    [50, 60],
  ];
  for (const [from, to, before] of steps) {
    await before?.();
    await store(db, await claim(db), events.slice(from, to), BigInt(to));
    expect(await total(db)).toBe(await countRows(db));
    const { lag } = (await groupRows(db, GROUPING))!;
    expect(lag).toBe(0);
    expect(await total(db)).toBe(await countRows(db));
  }
  const { rows } = await db.pool.query("select sum(events)::int as events from events.row_group");
  expect(rows).toEqual([{ events: 60 }]);
});

test("erasing removes an event's values from its group, among many events with the same time", async () => {
  const { db } = await openRollupDatabase();
  const [time, earlier] = [new Date().toISOString(), new Date(Date.now() - 1).toISOString()];
  const events = sketches(0, 8_300, (index) => ({
    time: index === 0 ? earlier : time,
    subject: index === 1 ? "zeppelin" : "other",
  }));
  await store(db, await claim(db), events, 8_300n);
  while ((await groupRows(db, GROUPING))!.lag > 0);
  expect(await total(db, "subject = zeppelin")).toBe(1);
  await erase({ db, store: createEventStore(db) }, [events[1]!], NOW);
  expect([await total(db, "subject = zeppelin"), await total(db, "subject = other")]).toEqual([0, 8_299]);
  const { rows } = await db.pool.query(
    "select from events.row_group where position('zeppelin' in subjects) > 0",
  );
  expect(rows).toEqual([]);
});

test("grouping waits for enough rows, and a failed step leaves them all to the next", async () => {
  const { db } = await openRollupDatabase();
  await store(db, await claim(db), sketches(0, 50), 50n);
  expect(await groupRows(db, { ...GROUPING, minOffsets: 51 })).toEqual({ rows: 0, lag: 0 });
  await db.pool.query("alter table events.row_group add constraint none check (events < 50)");
  await expect(groupRows(db, GROUPING)).rejects.toThrow(/none/);
  expect(await total(db)).toBe(50);
  await db.pool.query("alter table events.row_group drop constraint none");
  expect(await groupRows(db, GROUPING)).toEqual({ rows: 50, lag: 0 });
  expect(await total(db)).toBe(50);
});

test("retiring a monthly partition removes its row groups", async () => {
  const { db } = await openRollupDatabase();
  const old = new Date();
  old.setUTCMonth(old.getUTCMonth() - 3, 1);
  const events = sketches(0, 20, (index) => ({
    ...(index < 5 && { time: old.toISOString(), acceptTime: old.getTime() }),
  }));
  await store(db, await claim(db), events, 20n);
  await groupRows(db, GROUPING);
  expect(await total(db)).toBe(20);
  const cutoff = new Date();
  cutoff.setUTCMonth(cutoff.getUTCMonth() - 1, 2);
  await expire(db, cutoff, { drop: false });
  expect(await countRows(db)).toBe(15);
  expect(await total(db)).toBe(15);
});

test("row groups do not serve what they omit: long values, unknown extensions, and words of events with too many terms", async () => {
  const { db } = await openRollupDatabase();
  const json = (value: unknown) => ({
    datacontenttype: "application/json",
    data: Buffer.from(JSON.stringify(value)),
  });
  const events = sketches(0, 10, (index) => ({
    type: "a.b",
    subject: index === 3 ? "s".repeat(2_000) : "short",
    extensions: new Map([["region", "eu"]]),
    ...json({ note: "zeppelin" }),
  }));
  await store(db, await claim(db), events, 10n);
  await groupRows(db, GROUPING);
  expect(await total(db, "type = a.b zeppelin")).toBe(10);
  expect(await total(db, "type = a.b nobodysaidthis")).toBe(0);
  expect(await total(db, "ext.tenant = x")).toBe(0);
  expect(await total(db, "data.note = zeppelin")).toBe(10);
  for (const unsupported of ["subject = short", "ext.region = eu", "data.note[0] = zeppelin", '"a zeppelin"'])
    expect([unsupported, await total(db, unsupported)]).toEqual([unsupported, undefined]);
  const many = sketches(10, 11, () => json(Array.from({ length: 1_100 }, (_, index) => `w${index}`)));
  await store(db, await claim(db), many, 11n);
  await groupRows(db, GROUPING);
  expect(await total(db, "type = a.b")).toBe(10);
  expect(await total(db, "zeppelin")).toBeUndefined();
});

test("row groups can be rebuilt, skipping offsets that are gone", async () => {
  const { db } = await openRollupDatabase();
  await store(db, await claim(db), sketches(0, 50), 50n);
  await store(db, await claim(db), sketches(30_000, 30_010), 30_010n);
  await groupRows(db, GROUPING);
  await db.pool.query('delete from events.event where "offset" < 40');
  await db.pool.query(
    "begin; update events.rollup_era set next_offset = 0, summed_at = null, grouped_offset = 0; delete from events.rollup; delete from events.row_group; commit",
  );
  const steps: number[] = [];
  for (let lag = 1; lag > 0;) {
    const step = (await groupRows(db, GROUPING))!;
    steps.push(step.rows);
    ({ lag } = step);
  }
  // After the first 8,192 offsets, grouping jumps to the next stored row.
  expect(steps).toEqual([10, 10]);
  expect(await total(db)).toBe(20);
});

test("a day's groups are found in any session time zone, even on the night the clocks change", async () => {
  const { db, url } = await openRollupDatabase();
  await store(
    db,
    await claim(db),
    sketches(0, 10, () => ({ time: "2026-03-29T23:45:00Z" })),
    10n,
  );
  await groupRows(db, GROUPING);
  await using elsewhere = openDatabase(url, { settings: { timezone: "Europe/Berlin" } });
  expect(await total(elsewhere, 'time >= "2026-03-29T23:30:00Z" time < "2026-03-30T00:00:00Z"')).toBe(10);
});

test("many groups are loaded in batches and cached, and concurrent queries share their dictionaries", async () => {
  const { db } = await openRollupDatabase();
  // One group for each of 40 days.
  const events = sketches(0, 120, (index) => ({
    time: new Date(NOW - (index % 40) * 86_400_000).toISOString(),
    type: `t.${index % 3}`,
    subject: `s${index % 60}`,
  }));
  await store(db, await claim(db), events, 120n);
  await groupRows(db, GROUPING);
  const recorded = recordStatements(db);
  const subjectsOf = async (type: number): Promise<ReadonlyMap<string, number>> => {
    const query = { filter: filterOf(`type = t.${type}`), now: NOW };
    return (await countInColumns(recorded, query, ["subject"]))!.counts[0]!;
  };
  const types = [0, 1, 2];
  expect(await Promise.all(types.map(subjectsOf))).toEqual(
    types.map((type) => new Map(Array.from({ length: 20 }, (_, index) => [`s${3 * index + type}`, 2]))),
  );
  const { length } = recorded.statements;
  await subjectsOf(0);
  expect(recorded.statements).toHaveLength(length + 1);
});
