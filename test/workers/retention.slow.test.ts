import { execFile } from "node:child_process";
import { getCompileCacheDir } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";

import type pg from "pg";
import { describe, expect, test } from "vitest";

import { type RetentionRule } from "#core/retention/rule.ts";
import { subtractAge } from "#core/store/age.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import {
  ensureMonthlyPartition,
  ensurePartitions,
  listDefaultPartitionMonths,
} from "#event-store/postgres/partitions/partitions.ts";
import { createFaultReporter } from "#postgres/consumers/fault-reporter.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { safeRetentionTime } from "#event-store/postgres/retention/expire-long.ts";
import { migrate } from "#event-store/setup.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { checkFaults } from "../../server/status/workers.ts";
import { type Role } from "../../workers/role.ts";
import { type Retention } from "../../workers/retention/task.ts";
import { createMaintain } from "../../workers/maintain/role.ts";
import { createRecordingLogger, type RecordingLogger } from "../support/kafka/broker.ts";
import { openDatabase, sketchEvent, withoutProbeTimeout } from "../support/postgres/fixture.ts";
import { createTestDatabase } from "../support/database.ts";
import { silentLogger } from "../support/logger.ts";
import { expire, storeMaintenance } from "../support/persist.ts";

const soon = { timeout: 30_000 };
const NOW = new Date("2021-06-15T12:00:00Z");
type Settings = RetentionRule & Omit<Retention, "readRule">;
const KEEP: Settings = {
  age: { months: 5, days: 0 },
  drop: false,
  graceMs: 3_600_000,
  logMs: async () => 7 * 24 * 3_600_000,
  logStarts: async () => ({ topic: "events", starts: new Map() }),
};

interface Running extends AsyncDisposable {
  readonly role: Role;
  readonly log: RecordingLogger;
  readonly unhealthyReason: string | undefined;
  metric(name: string): Promise<number>;
}

function maintain(db: Database, retention?: Settings, now: () => Date = () => NOW): Running {
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const role = createMaintain({
    db,
    store: storeMaintenance(db, log, telemetry, retention?.age),
    events: createEventStore(db),
    telemetry,
    log,
    retention: retention && { ...retention, readRule: async () => retention },
    now,
    intervalMs: 250,
  });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  return {
    role,
    log,
    get unhealthyReason() {
      return role.unhealthyReason;
    },
    async metric(name) {
      const line = (await telemetry.page()).body.split("\n").find((each) => each.startsWith(`${name} `));
      return Number(line?.slice(name.length + 1) ?? Number.NaN);
    },
    async [Symbol.asyncDispose]() {
      stopping.abort();
      await running;
    },
  };
}

/** The attached and detached monthly partitions of events.event. */
async function months(db: Database): Promise<{ attached: string[]; detached: string[] }> {
  const { rows } = await db.pool.query<{ name: string; attached: boolean }>(
    `select relname as name, relispartition as attached from pg_class
     where relnamespace = 'events'::regnamespace and relkind = 'r' and relname ~ '^event_2' order by 1`,
  );
  const named = (attached: boolean): string[] =>
    rows.filter((row) => row.attached === attached).map(({ name }) => name.slice(6));
  return { attached: named(true), detached: named(false) };
}

async function insert(db: Database, time: string, acceptTime: Date, storedAt = acceptTime): Promise<void> {
  const event = sketchEvent({ time, offset: BigInt(acceptTime.getTime()), acceptTime: acceptTime.getTime() });
  await transaction(db, (tx) => insertEvents(tx, [event]));
  // The tests use a fake clock.
  await db.pool.query(`update events.event set stored_at = $2 where "offset" = $1`, [
    event.position.offset,
    storedAt,
  ]);
}

/** A database with partitions from October 2020, one event in each of the first four months, and one at NOW. */
async function filled(stack: AsyncDisposableStack): Promise<Database> {
  const database = stack.use(await createTestDatabase());
  const db = stack.use(openDatabase(database.url));
  // Drop the partitions for the real date.
  for (const name of (await months(db)).attached) await db.pool.query(`drop table events.event_${name}`);
  for (const month of ["2020-10", "2020-11", "2020-12"]) await ensureMonthlyPartition(db, month);
  await ensurePartitions(db, NOW);
  for (const month of ["2020-10", "2020-11", "2020-12", "2021-01"])
    await insert(db, `${month}-10T00:00:00Z`, new Date(`${month}-11T00:00:00Z`));
  await ensureMonthlyPartition(db, "2021-01");
  await insert(db, NOW.toISOString(), NOW);
  return db;
}

test("detaches each fully expired partition once and keeps its table", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  await using one = maintain(db, KEEP);
  await using other = maintain(db, KEEP);
  await expect.poll(() => one.metric("weir_store_partitions_detached"), soon).toBe(3);
  await expect.poll(() => other.metric("weir_store_partitions_detached"), soon).toBe(3);
  const { attached, detached } = await months(db);
  expect(detached).toEqual(["2020_10", "2020_11", "2020_12"]);
  expect(attached[0]).toBe("2021_01");
  const detachedBy = 'weir_store_retention_partitions_total{outcome="detached"}';
  expect(((await one.metric(detachedBy)) || 0) + ((await other.metric(detachedBy)) || 0)).toBe(3);
  const kept = await db.pool.query("select from events.event_2020_10");
  expect(kept.rowCount).toBe(1);
  expect((await db.pool.query("select from events.event where occurred_at < '2021-01-01'")).rowCount).toBe(0);
});

test("a late event keeps its partition for the grace period, so that recent cursors stay valid", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  const ago = (minutes: number): Date => new Date(NOW.getTime() - minutes * 60_000);
  await insert(db, "2020-10-20T00:00:00Z", ago(1));
  // Late events have been arriving here for more than a day.
  await insert(db, "2020-11-20T00:00:00Z", ago(25 * 60));
  await insert(db, "2020-11-21T00:00:00Z", ago(2));
  await insert(db, "2020-12-20T00:00:00Z", ago(61));
  let now = NOW;
  await using _ = maintain(db, KEEP, () => now);
  await expect.poll(async () => (await months(db)).detached, soon).toEqual(["2020_11", "2020_12"]);
  now = ago(-60);
  await expect.poll(async () => (await months(db)).detached, soon).toEqual(["2020_10", "2020_11", "2020_12"]);
});

test("removes a partition without reading the rows that Kafka no longer has", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url, { poolSize: 1 });
  await ensureMonthlyPartition(db, "2020-01");
  // Autovacuum's reads would be counted too.
  await db.pool.query("alter table events.event_2020_01 set (autovacuum_enabled = off)");
  await db.pool.query(
    `insert into events.event (occurred_at, receive_time, stored_at, "offset", partition, data_size, source, id, type, topic, principal, terms, extensions, tags)
     select '2020-01-10', '2020-01-10', '2020-01-10', n, 0, 0, '/old', n, 'old', 'events', 'alice', '{}', '{}', '{}' from generate_series(1, 50000) as n`,
  );
  await db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, next_offset, high_water, epoch, owner)
     values ('g', 'events', 0, 50001, 50001, 1, '')`,
  );
  await db.pool.query("vacuum (analyze) events.event_2020_01");
  const pages = async (): Promise<{ read: number; all: number }> => {
    await db.pool.query("select pg_stat_force_next_flush()");
    const { rows } = await db.pool.query<{ read: number; all: number }>(
      `select (heap_blks_read + heap_blks_hit)::int as read, relpages as all from pg_statio_all_tables
       join pg_class on oid = relid where relid = 'events.event_2020_01'::regclass`,
    );
    return rows[0]!;
  };
  const before = await pages();
  expect(await safeRetentionTime(db, NOW)).toEqual(new Date("2020-01-10T00:00:00Z"));
  await expire(db, NOW, {
    drop: false,
    log: { topic: "events", starts: new Map([[0, { start: 49_990n }]]) },
  });
  expect((await months(db)).detached).toEqual(["2020_01"]);
  const after = await pages();
  expect(after.all).toBeGreaterThan(500);
  expect(after.read - before.read).toBeLessThan(100);
});

test("removes nothing unless retention is set", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  await using running = maintain(db);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  expect((await months(db)).detached).toEqual([]);
  expect((await months(db)).attached).toContain("2020_10");
});

test("days replace the empty months, and expire one by one even if no events arrive", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  let now = NOW;
  const age = { months: 0, days: 2 };
  await using running = maintain(db, { ...KEEP, age, drop: true, logMs: async () => Infinity }, () => now);
  const attached = async (): Promise<string[]> => (await months(db)).attached;
  // June has an event, so it is only ended early.
  const june = [17, 18, 19, 20, 21, 22].map((day) => `2021_06_${day}`);
  await expect.poll(attached, soon).toEqual(["2021_06_01_16", ...june]);
  const july = (from: number, to: number): string[] =>
    Array.from({ length: to - from + 1 }, (_, index) => `2021_07_${String(from + index).padStart(2, "0")}`);
  now = new Date("2021-07-02T23:00:00Z");
  await expect.poll(attached, soon).toEqual(["2021_06_30", ...july(1, 9)]);
  await insert(db, "2021-07-01T23:59:59Z", now);
  await insert(db, "2021-07-02T00:00:00Z", new Date(now.getTime() + 1));
  now = new Date("2021-07-04T00:00:01Z");
  await expect.poll(attached, soon).toEqual(july(2, 11));
  expect((await db.pool.query("select from events.event")).rowCount).toBe(1);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
});

test("a worker whose clock is ahead removes nothing early", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  const before = await months(db);
  const ahead = new Date(Date.now() + 366 * 24 * 3_600_000);
  await using running = maintain(db, { ...KEEP, drop: true }, () => ahead);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  expect((await months(db)).attached).toEqual(expect.arrayContaining(before.attached));
});

test("drops partitions if configured to, but none early if all clocks are ahead of the newest event", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  const ahead = new Date("2022-06-15T12:00:00Z");
  await using running = maintain(db, { ...KEEP, drop: true }, () => ahead);
  await expect
    .poll(() => running.metric('weir_store_retention_partitions_total{outcome="dropped"}'), soon)
    .toBe(3);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  expect(await months(db)).toMatchObject({ detached: [] });
  expect((await months(db)).attached[0]).toBe("2021_01");
  expect(running.log.lines).toContainEqual([
    "warn",
    expect.stringContaining("clock"),
    { clock: ahead, time: NOW },
  ]);
});

/** Locks the events as pg_dump does. */
async function openDump(stack: AsyncDisposableStack, db: Database): Promise<pg.PoolClient> {
  const dump = stack.adopt(await db.pool.connect(), (client) => client.release(true));
  await dump.query("begin; lock table events.event in access share mode");
  return dump;
}

test("a dump postpones retention, which is a note for 12 hours and then a problem", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  const dump = await openDump(stack, db);
  let now = NOW;
  await using running = maintain(db, KEEP, () => now);
  await expect.poll(() => running.role.postponed, soon).toEqual(["retention"]);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  const stopping = new AbortController();
  const reporting = createFaultReporter(withoutProbeTimeout(db), running.log, [running.role]).run(
    stopping.signal,
  );
  stack.defer(() => (stopping.abort(), reporting));
  const findings = () => checkFaults(db, stopping.signal);
  await expect.poll(findings, soon).toMatchObject([{ code: "TASK_POSTPONED", status: "note" }]);

  now = new Date(NOW.getTime() + 13 * 3_600_000);
  await expect.poll(findings, soon).toMatchObject([{ code: "TASK_FAILING", status: "problem" }]);
  expect(running.unhealthyReason).toContain("retention: canceling statement due to lock timeout");
  await dump.query("rollback");
  await expect.poll(() => running.metric("weir_store_partitions_detached"), soon).toBe(3);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  await expect.poll(findings, soon).toEqual([]);
}, 90_000);

test("beside a dump Weir starts, and creating partitions can wait until a day's are left", async () => {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.use(await createTestDatabase());
  const db = stack.use(openDatabase(url));
  await ensureMonthlyPartition(db, "2021-06");
  await openDump(stack, db);
  await migrate({ url, logger: silentLogger, now: NOW });
  let now = NOW;
  await using running = maintain(db, undefined, () => now);
  await expect.poll(() => running.role.postponed, soon).toEqual(["creating partitions"]);
  await expect.poll(() => running.unhealthyReason, soon).toBeUndefined();
  now = new Date("2021-06-30T01:00:00Z");
  await expect.poll(() => running.unhealthyReason, soon).toContain("creating partitions");
  expect(running.role.postponed).toEqual([]);
}, 90_000);

test("deletes expired duplicate rows and keeps the others", async () => {
  await using stack = new AsyncDisposableStack();
  const db = await filled(stack);
  await db.pool.query(
    `insert into events.duplicate (occurred_at, recorded_at, "offset", partition, differs, topic, source, id)
     select now(), '2021-01-15T11:00:00Z'::timestamptz + n * interval '1 hour', n, 0, false, 'events', '/test', 'x'
     from generate_series(-25000, 3) as n`,
  );
  await using running = maintain(db, KEEP);
  await expect.poll(() => running.metric("weir_store_retention_duplicates_total"), soon).toBe(25_001);
  const left = await db.pool.query<{ offset: string }>(`select "offset" from events.duplicate order by 1`);
  expect(left.rows.map(({ offset }) => offset)).toEqual(["1", "2", "3"]);
});

describe("subtracting an age", () => {
  test.each([
    ["2031-06-15T12:00:00Z", { months: 5, days: 0 }, "2031-01-15T12:00:00.000Z"],
    ["2031-03-31T12:00:00Z", { months: 4, days: 0 }, "2030-11-30T12:00:00.000Z"],
    ["2032-03-31T12:00:00Z", { months: 13, days: 0 }, "2031-02-28T12:00:00.000Z"],
    ["2031-06-15T12:00:00Z", { months: 0, days: 400 }, "2030-05-11T12:00:00.000Z"],
  ])("before %s is %o", (time, age, expected) => {
    expect(subtractAge(new Date(time), age).toISOString()).toBe(expected);
  });
});

test("weir partition lists the months in the default partition, and moves a month's rows", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  for (const time of ["2001-02-03T00:00:00Z", "2001-02-04T00:00:00Z", "2003-01-01T00:00:00Z"])
    await insert(db, time, new Date(time));
  let notes = "";
  const run = async (...args: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await promisify(execFile)(
      process.execPath,
      ["lib/event-store/postgres/maintenance/partition-command.ts", ...args],
      {
        cwd: join(import.meta.dirname, "../.."),
        env: {
          PATH: process.env["PATH"],
          NODE_COMPILE_CACHE: getCompileCacheDir(),
          WEIR_DATABASE_URL: database.url,
        },
      },
    );
    notes = stderr;
    return stdout;
  };
  expect(await run()).toBe("2001-02 2\n2003-01 1\n");
  expect(notes).toContain("run: weir partition MONTH");
  expect(await run("2001-02", "2001-03")).toBe("2001-02 made\n2001-03 made\n");
  expect(notes).toContain("Created the table partition for 2001-03");
  expect(await listDefaultPartitionMonths(db)).toMatchObject([{ month: "2003-01" }]);
  expect(await run("2001-02", "2003-01")).toBe("2001-02 is there already\n2003-01 made\n");
  expect(await run()).toBe("");
  expect(notes).toContain("nothing to move");
  expect((await db.pool.query("select from events.event_2001_02")).rowCount).toBe(2);
  await expect(run("2001-13")).rejects.toThrow("Invalid month: 2001-13");
});
