import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { migrate } from "#event-store/setup.ts";
import { clearCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { MAX_VALUES, rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { listTypes } from "#event-store/postgres/rollups/types.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createDatabaseBefore } from "../../../support/database.ts";
import { silentLogger } from "../../../support/logger.ts";
import { createProxy, openDatabase } from "../../../support/postgres/fixture.ts";
import {
  claim,
  countRolledUp,
  differences,
  fill,
  openRollupDatabase,
  restart,
  rollUpAll,
  sketches,
  store,
} from "./fixture.ts";
import { expire } from "../../../support/persist.ts";

test("rollups match the rows by hour, type, source and severity range, however late an event is", async () => {
  const { db } = await openRollupDatabase();
  const claimed = [await claim(db, 0), await claim(db, 1)];
  const hours = [0, 0, 1, 24 * 30, 24 * 85, 24 * 4_000];
  const events = (partition: number, from: number): StoredEvent[] =>
    sketches(from, from + 240, (index) => ({
      partition,
      time:
        index % 7 === 0
          ? undefined
          : new Date(Date.now() - hours[index % hours.length]! * 3_600_000).toISOString(),
      type: `t${index % 5}`,
      source: `/s${index % 3}`,
      extensions: new Map(index % 25 === 0 ? [] : [["severitynumber", String(index % 25)]]),
    }));
  for (const from of [0, 240, 480]) {
    for (const [partition, each] of claimed.entries())
      await store(db, each, events(partition, from), BigInt(from + 240));
    expect(await differences(db)).not.toEqual([]);
    expect(await rollUpAll(db)).toEqual([480]);
    expect(await differences(db)).toEqual([]);
  }
  expect(await countRolledUp(db)).toBe(1_440);
  expect(await rollUpAll(db)).toEqual([0]);
  const bySeverity = await db.pool.query<{ severity: number }>(
    "select distinct severity from events.rollup order by 1",
  );
  expect(bySeverity.rows.map(({ severity }) => severity)).toEqual([0, 1, 2, 3, 4, 5, 6]);
});

test("rollups stay correct when a group is rewound over skipped offsets or its checkpoints are cleared", async () => {
  const { db } = await openRollupDatabase();
  const events = sketches(0, 50);
  await store(db, await claim(db), events.slice(0, 10), 10n);
  await restart(db, 20);
  await store(db, await claim(db), events.slice(20, 30), 30n);
  await rollUpAll(db);
  await restart(db, 5);
  await store(db, await claim(db), events.slice(5, 25), 25n);
  expect(await rollUpAll(db)).toEqual([10]);
  await transaction(db, (tx) => clearCheckpoints(tx, createEventStore(db), "persist"));
  await store(db, await claim(db), events.slice(15, 50), 50n);
  expect(await rollUpAll(db)).toEqual([20]);
  expect(await differences(db)).toEqual([]);
});

test("duplicates, reread records and uncommitted rows add nothing", async () => {
  const { db } = await openRollupDatabase();
  const claimed = await claim(db);
  const events = sketches(0, 10);
  await store(db, claimed, events, 10n);
  await rollUpAll(db);
  await store(db, claimed, events, 10n);
  await store(
    db,
    claimed,
    events.map((each, index) => ({ ...each, position: { ...each.position, offset: BigInt(10 + index) } })),
    20n,
  );
  expect(await rollUpAll(db)).toEqual([0]);
  const writer = await db.pool.connect();
  await writer.query("begin");
  await writer.query("update consumer.checkpoint set next_offset = 30, high_water = 30");
  await writer.query(
    `insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
     values (now(), now(), 25, 0, 0, '/test', 'open', 't', 'events', 'alice', '{}', '{}', '{}')`,
  );
  expect(await rollUpAll(db)).toEqual([0]);
  await writer.query("commit");
  writer.release();
  expect(await rollUpAll(db)).toEqual([1]);
  expect(await differences(db)).toEqual([]);
});

test.each(["before", "after"] as const)(
  "each row is counted once if the connection breaks %s COMMIT",
  async (when) => {
    const { url, db } = await openRollupDatabase();
    await store(db, await claim(db), sketches(0, 100), 100n);
    await using proxy = await createProxy(url);
    await using proxied = openDatabase(proxy.url);
    proxy.breakAt("commit", when);
    await expect(rollUp(proxied)).rejects.toThrow(/connection/i);
    expect(await countRolledUp(db)).toBe(when === "before" ? 0 : 100);
    await expect.poll(() => rollUp(db)).toEqual({ rows: when === "before" ? 100 : 0, lag: 0 });
    expect(await differences(db)).toEqual([]);
  },
);

test("a step that is killed midway changes nothing", async () => {
  const { db } = await openRollupDatabase();
  await store(db, await claim(db), sketches(0, 100), 100n);
  const other = await db.pool.connect();
  await other.query("begin; lock table events.rollup in exclusive mode");
  const broken = rollUp(db).then(
    () => "done",
    () => "broken",
  );
  const waiting =
    "select pid from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query like '%with offset_range%'";
  await expect.poll(async () => (await db.pool.query(waiting)).rowCount).toBe(1);
  expect(await rollUp(db)).toBeUndefined();
  await db.pool.query(`select pg_terminate_backend(pid) from (${waiting}) as waiting`);
  expect(await broken).toBe("broken");
  await other.query("commit");
  other.release();
  expect(await countRolledUp(db)).toBe(0);
  expect(await rollUpAll(db)).toEqual([100]);
  expect(await differences(db)).toEqual([]);
});

test("a step does not scan the rollups, even with a plan cached while they were few", async () => {
  const { url } = await openRollupDatabase();
  await using db = openDatabase(url, { poolSize: 1, settings: { plan_cache_mode: "force_generic_plan" } });
  const rollupRowsRead = async (): Promise<number> => {
    await db.pool.query("select pg_stat_force_next_flush()");
    const { rows } = await db.pool.query<{ count: number }>(
      `select (pg_stat_get_tuples_returned('events.rollup'::regclass) + pg_stat_get_tuples_returned('events.rollup_pkey'::regclass))::int as count`,
    );
    return rows[0]!.count;
  };
  await db.pool.query("alter table events.rollup set (autovacuum_enabled = off)");
  await fill(db, 0, 10);
  await rollUpAll(db);
  await db.pool.query("vacuum analyze events.rollup");
  await fill(db, 0, 3_000, 10);
  await rollUpAll(db);

  // Ten more hours, beside some 2,400 rollup rows.
  await fill(db, 0, 600, 3_010);
  const before = await rollupRowsRead();
  expect(await rollUpAll(db)).toEqual([600]);
  expect((await rollupRowsRead()) - before).toBeLessThan(500);
});

test("rows stored at lower offsets after repeated rewinds are each counted once", async () => {
  const { db } = await openRollupDatabase();
  const store3 = async (from: number, to: number, next: number): Promise<void> =>
    store(db, await claim(db), sketches(from, to), BigInt(next));
  // The even hundreds are stored first, and the offsets between them are skipped.
  await store3(0, 100, 200);
  await store3(200, 300, 400);
  await rollUpAll(db);
  await store3(400, 450, 450);
  await restart(db, 100);
  await store3(100, 150, 150);
  await restart(db, 150);
  await store3(150, 160, 160);
  expect(await rollUpAll(db)).toEqual([110]);
  await store3(160, 200, 450);
  await restart(db, 300);
  await store3(300, 400, 460);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  expect(await countRolledUp(db)).toBe(450);
});

test("rows of a recreated topic are counted although they reuse offsets", async () => {
  const { db } = await openRollupDatabase();
  await store(db, await claim(db), sketches(0, 100), 100n);
  expect((await rollUp(db))!.rows).toBe(100);
  await store(db, await claim(db), sketches(100, 120), 120n);
  // As an operator would: high_water is reset together with the topic.
  await db.pool.query(
    "update consumer.checkpoint set generation = generation + 1, next_offset = 0, high_water = 0, log_since = clock_timestamp()",
  );
  await store(db, await claim(db), sketches(0, 50), 50n);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  await db.pool.query("delete from consumer.checkpoint");
  await rollUpAll(db);
  await store(db, await claim(db), sketches(0, 30), 30n);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  await db.pool.query("delete from consumer.checkpoint");
  await store(db, await claim(db, 0, "another"), sketches(30, 40), 40n);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  expect(await countRolledUp(db)).toBe(210);
});

test("if two groups stored one topic, the migration keeps the active one and the rollups catch up", async () => {
  await using database = await createDatabaseBefore("0018");
  await using db = openDatabase(database.url);
  await fill(db, 0, 100);
  await db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, epoch, owner) values ('another', 'events', 0, 1, 'test')`,
  );
  await fill(db, 0, 50, 100);
  await fill(db, 1, 20);
  await rollUpAll(db);
  expect(await countRolledUp(db)).toBe(120);

  await migrate({ url: database.url, logger: silentLogger });
  const { rows } = await db.pool.query("select distinct group_id from consumer.checkpoint");
  expect(rows).toEqual([{ group_id: "persist" }]);
  await rollUpAll(db);
  await fill(db, 0, 10, 150);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  expect(await countRolledUp(db)).toBe(180);
});

test("rollups can be rebuilt by resetting the positions and deleting them", async () => {
  const { db } = await openRollupDatabase();
  await store(db, await claim(db), sketches(0, 100), 100n);
  await rollUpAll(db);
  await restart(db, 0);
  await store(db, await claim(db), sketches(0, 50), 50n);
  await rollUpAll(db);
  await db.pool.query(
    "begin; update events.rollup_era set next_offset = 0, summed_at = null, grouped_offset = 0; delete from events.rollup; delete from events.row_group; commit",
  );
  expect(await rollUpAll(db)).toEqual([150]);
  expect(await differences(db)).toEqual([]);
});

test("an hour tracks a limited number of types and sources, most frequent first, and counts the rest together", async () => {
  const { db } = await openRollupDatabase();
  const claimed = await claim(db);
  const hour = (index: number): string => new Date(Date.UTC(2026, 10, 20, index, 30)).toISOString();
  const scattered = (from: number, to: number): StoredEvent[] =>
    sketches(from, to, (index) => ({ time: hour(5), type: `t${index % 2}`, source: `/${index}` }));
  const often = (from: number, to: number): StoredEvent[] =>
    sketches(from, to, () => ({ time: hour(5), type: "often", source: "/often" }));
  await store(db, claimed, [...scattered(0, MAX_VALUES - 100), ...often(600, 603)], 1_000n);
  await rollUpAll(db);
  await store(db, claimed, [...scattered(1_000, 1_150), ...often(1_200, 1_205)], 2_000n);
  const long = { type: "x".repeat(1_025), source: "y".repeat(1_025) };
  await store(
    db,
    claimed,
    sketches(2_000, 2_002, (index) => ({ ...long, time: hour(index - 1_996) })),
    2_002n,
  );
  await rollUpAll(db);
  await store(db, claimed, [...often(2_002, 2_004), ...scattered(2_004, 2_014)], 2_014n);
  await rollUpAll(db);
  const { rows } = await db.pool.query<{ kind: number; hour: number; value: string; count: number }>(
    "select kind, extract(hour from hour at time zone 'UTC')::int as hour, value, sum(count)::int as count from events.rollup group by 1, 2, 3",
  );
  const count = (kind: number, at: number, value: string): number | undefined =>
    rows.find((row) => row.kind === kind && row.hour === at && row.value === value)?.count;
  const total = MAX_VALUES - 100 + 3 + 150 + 5 + 1 + 2 + 10;
  expect(count(0, 5, "")).toBe(total);
  const tracked = rows.filter(({ kind, hour: at, value }) => kind === 2 && at === 5 && value !== "");
  expect(tracked).toHaveLength(MAX_VALUES);
  expect(count(2, 5, "/often")).toBe(10);
  // 99 of the 150 found room. The long source and the last ten did not.
  expect(count(2, 5, "")).toBe(51 + 1 + 10);
  expect(count(1, 5, "often")).toBe(10);
  expect(count(1, 5, "")).toBe(1);
  expect([count(1, 4, ""), count(2, 4, "")]).toEqual([1, 1]);
  expect(await countRolledUp(db)).toBe(total + 1);
});

test("the list of types is complete beyond the limit of an hour, whether or not events are rolled up", async () => {
  const { db } = await openRollupDatabase();
  const claimed = await claim(db);
  const count = MAX_VALUES + 20;
  const typeAt = (index: number): string => `t${1_000 + (index % count)}`;
  const storeRound = (round: number) =>
    store(
      db,
      claimed,
      sketches(round * count, (round + 1) * count, (index) => ({
        time: "2026-11-20T05:00:00Z",
        type: typeAt(index),
      })),
      BigInt((round + 1) * count),
    );
  for (const round of [0, 1]) {
    await storeRound(round);
    await rollUpAll(db);
  }
  await storeRound(2);
  const query = { visibility: ALL_EVENTS, containing: "", limit: 25, since: 0n };
  const page = await listTypes(db, { ...query, after: typeAt(MAX_VALUES - 11) });
  expect([...page]).toEqual(Array.from({ length: 25 }, (_, index) => [typeAt(MAX_VALUES - 10 + index), 3]));
});

test("retiring a monthly partition removes its rollups, and its pending rows add nothing", async () => {
  const { db } = await openRollupDatabase();
  await ensureMonthlyPartition(db, "2020-01");
  await ensureMonthlyPartition(db, "2020-02");
  const claimed = await claim(db);
  const times = [
    "2020-01-31T23:59:59Z",
    "2020-02-01T00:00:00Z",
    "2020-02-29T23:59:59Z",
    "2020-03-01T00:00:00Z",
  ];
  const old = { acceptTime: Date.parse("2020-03-02T00:00:00Z") };
  await store(
    db,
    claimed,
    sketches(0, 40, (index) => ({ ...old, time: times[index % 4] })),
    40n,
  );
  await rollUpAll(db);
  await store(
    db,
    claimed,
    sketches(40, 80, (index) => ({ ...old, time: times[index % 4] })),
    80n,
  );
  await expire(db, new Date("2020-03-01T00:00:00Z"), { drop: false });
  expect(await differences(db)).not.toEqual([]);
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  expect(await countRolledUp(db)).toBe(20);
});

test("there is nothing to do if no batch was ever stored", async () => {
  const { db } = await openRollupDatabase();
  expect(await rollUp(db)).toEqual({ rows: 0, lag: 0 });
  await claim(db);
  expect(await rollUp(db)).toEqual({ rows: 0, lag: 0 });
});
