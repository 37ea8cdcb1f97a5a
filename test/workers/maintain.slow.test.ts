import { expect, test } from "vitest";

import { takeOver } from "#postgres/consumers/claims.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createMaintain } from "../../workers/maintain/role.ts";
import { createProxy, openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { createRecordingLogger, type RecordingLogger } from "../support/kafka/broker.ts";
import { createTestDatabase } from "../support/database.ts";
import { type Role } from "../../workers/role.ts";
import { persistBatch, storeMaintenance } from "../support/persist.ts";
import { type Database } from "#postgres/db/pool.ts";

const soon = { timeout: 30_000, interval: 25 };

interface Running extends AsyncDisposable {
  readonly role: Role;
  readonly log: RecordingLogger;
  metric(name: string): Promise<number | undefined>;
}

function maintain(db: Database, now: () => Date): Running {
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const role = createMaintain({
    events: createEventStore(db),
    db,
    store: storeMaintenance(db, log, telemetry),
    telemetry,
    log,
    now,
    intervalMs: 50,
  });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  return {
    role,
    log,
    async metric(name) {
      const line = (await telemetry.page()).body.split("\n").find((each) => each.startsWith(`${name} `));
      return line === undefined ? undefined : Number(line.slice(name.length + 1));
    },
    async [Symbol.asyncDispose]() {
      stopping.abort();
      await running;
    },
  };
}

async function partitions(db: Database): Promise<string[]> {
  const { rows } = await db.pool.query<{ name: string }>(
    "select relname as name from pg_inherits join pg_class on oid = inhrelid where inhparent = 'events.event'::regclass order by 1",
  );
  return rows.map(({ name }) => name);
}

test("creates the current table partitions at startup, and later ones daily", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  let now = new Date("2031-03-31T12:00:00Z");
  await using one = maintain(db, () => now);
  await using other = maintain(db, () => now);
  await expect
    .poll(() => [one.role.unhealthyReason, other.role.unhealthyReason], soon)
    .toEqual([undefined, undefined]);
  expect(await partitions(db)).toEqual(
    expect.arrayContaining(["event_2030_11", "event_2031_03", "event_2031_06"]),
  );
  expect(await one.metric("weir_store_partitions_ahead")).toBe(3);

  now = new Date("2031-04-01T11:59:59Z");
  await expect.poll(() => one.metric("weir_store_partitions_ahead"), soon).toBe(2);
  expect(await partitions(db)).not.toContain("event_2031_07");
  now = new Date("2031-04-01T12:00:00Z");
  await expect.poll(() => partitions(db), soon).toContain("event_2031_07");
});

test("keeps creating table partitions after the clock is set back", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  let now = new Date("2032-03-31T12:00:00Z");
  await using running = maintain(db, () => now);
  await expect.poll(() => running.role.unhealthyReason, soon).toBeUndefined();
  expect(await partitions(db)).toContain("event_2032_06");
  now = new Date("2031-03-31T12:00:00Z");
  await expect.poll(() => partitions(db), soon).toContain("event_2031_06");
});

test("counts the rows in the default partition and logs them once", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await using running = maintain(db, () => new Date());
  await expect.poll(() => running.metric("weir_store_default_partition_rows"), soon).toBe(0);
  await db.pool.query(
    `insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
     values ('2001-01-01', now(), 0, 0, 0, '/test', '1', 't', 'events', 'alice', '{}', '{}', '{}')`,
  );
  await expect.poll(() => running.metric("weir_store_default_partition_rows"), soon).toBe(1);
  const alarms = (): number => running.log.lines.filter(([level]) => level === "error").length;
  expect(alarms()).toBe(1);
});

test("updates the rollups, and reports their lag and failures", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await using running = maintain(db, () => new Date());
  await expect.poll(() => running.metric("weir_store_rollups_lag"), soon).toBe(0);
  const held = await takeOver(db, { group: "g", topic: "events", partition: 0, owner: "test" });
  await db.pool.query("alter table events.rollup rename to other");
  const events = [sketchEvent({ offset: 0n }), sketchEvent({ offset: 1n })];
  await persistBatch(db, held, { events, deadLetters: [], skips: [], nextOffset: 2n });
  await expect.poll(() => running.role.unhealthyReason, soon).toMatch(/rolling up events: .*rollup/);
  expect(await running.metric("weir_store_rollups_lag")).toBeUndefined();
  await db.pool.query("alter table events.other rename to rollup");
  await expect.poll(() => running.metric("weir_store_rollups_lag"), soon).toBe(0);
  await expect.poll(() => running.role.unhealthyReason, soon).toBeUndefined();
  expect((await db.pool.query("select count::int from events.rollup where kind = 0")).rows).toEqual([
    { count: 2 },
  ]);
});

test("reports a database outage, exports no stale metrics during it, and recovers", async () => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await using db = openDatabase(proxy.url);
  await proxy.cut();
  await using running = maintain(db, () => new Date("2031-03-15T12:00:00Z"));
  await expect.poll(() => running.role.unhealthyReason, soon).toMatch(/ECONNREFUSED|connect/i);
  expect(await running.metric("weir_store_default_partition_rows")).toBeUndefined();
  await proxy.restore();
  await expect.poll(() => running.role.unhealthyReason, soon).toBeUndefined();
  await using direct = openDatabase(database.url);
  expect(await partitions(direct)).toContain("event_2031_06");
  await proxy.cut();
  await expect.poll(() => running.metric("weir_store_default_partition_rows"), soon).toBeUndefined();
});
