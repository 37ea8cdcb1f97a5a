import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";

import { type ErasedItem } from "#core/erasures/erasure.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { applyRetention } from "#postgres/deliveries/cleanup.ts";
import { claimQueues, reloadQueues } from "#postgres/deliveries/push/leases.ts";
import { cancelErasure } from "#postgres/erasures/erasures.ts";
import { findHold } from "#postgres/restores/hold.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { readErasedList } from "../../commands/restores/erased-list.ts";
import { holdRestored, releaseRestored } from "../../commands/restores/restore.ts";
import { createMaintain } from "../../workers/maintain/role.ts";
import { openDatabase, useDatabase } from "../support/postgres/fixture.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { silentLogger } from "../support/logger.ts";
import { storeMaintenance } from "../support/persist.ts";

// test/docs/backup.slow.test.ts has a real restore, with servers and workers.

const suite = useDatabase();
const DAY_MS = 86_400_000;
const WORKER = { workerId: "a", leaseMs: 60_000 };

const rowsOf = async (text: string) => (await suite.db.pool.query<Record<string, unknown>>(text)).rows;
const item = (id: number): ErasedItem => ({
  name: `events/shop:${id}`,
  time: 1n,
  isTimeless: false,
  erasedAt: 2_000n,
  erasedBy: "alice",
});

/** Creates a webhook with one due delivery of each age, and returns its key. */
async function webhookWith(...ages: readonly string[]): Promise<number> {
  const { rows } = await suite.db.pool.query<{ key: number }>(
    `with created as (
      insert into delivery.subscription (id, description, filter, ordered, retry, destination)
      values (gen_random_uuid(), '', '', false, '{}', '{"kind": "webhook"}') returning key
    ), queue as (insert into delivery.queue (subscription) select key from created)
    insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, created_at, queued_at)
    select key, 'shop', age::text, now(), gen_random_uuid(), 0, now() - age, now() - age from created, unnest($1::interval[]) as age
    returning subscription as key`,
    [ages],
  );
  return rows[0]!.key;
}

beforeEach(async () => {
  await suite.db.pool.query(
    "delete from admin.restore; delete from admin.erasure; delete from delivery.delivery",
  );
});

test("holding twice keeps the first hold, and only a missing list causes a warning", async () => {
  expect(await releaseRestored(suite.db)).toBe("Nothing is on hold.");
  expect(await holdRestored(suite.db, undefined)).toMatch(/WARNING.*come back whole/);
  expect(await releaseRestored(suite.db)).toMatch(/has ended[^]*WARNING/);

  expect(await holdRestored(suite.db, [])).toContain("list of erased events is empty");
  const first = await findHold(suite.db.pool);
  expect(await holdRestored(suite.db, undefined)).not.toContain("WARNING");
  expect(await findHold(suite.db.pool)).toEqual(first);
  expect(await releaseRestored(suite.db)).not.toContain("WARNING");
  expect(await findHold(suite.db.pool)).toBeUndefined();
});

test("the steps have a short form for a restore without lost changes, unless the event log is in Kafka", async () => {
  const chooseLog = (kind: string) =>
    rowsOf(`delete from admin.event_log; insert into admin.event_log (kind) values ('${kind}')`);
  await rowsOf("insert into event_log.topic (name, retention_ms) values ('events', 1)");
  await chooseLog("postgres");
  expect(await holdRestored(suite.db, [])).toMatch(
    /Look up every change[^]*no change to repeat.*\n +1\. Start Weir.*\n +2\. Run .*--release[^]*Otherwise:\n +1\. Start the servers, but no worker/,
  );
  await releaseRestored(suite.db);

  await chooseLog("kafka");
  const report = await holdRestored(suite.db, []);
  expect(report).toMatch(/Look up every change[^]*1\. Start the servers, but no worker/);
  expect(report).not.toContain("Start Weir");
});

test(
  "a long list becomes one erasure, and cancelling it does not allow the release",
  { tags: "slow" },
  async () => {
    const items = Array.from({ length: 10_001 }, (_, id) => item(id));
    await holdRestored(suite.db, items);
    expect(
      await rowsOf(`select count(*)::int, max(item.id) = max(last_item) as "isCovered"
      from admin.erased_item as item join admin.erasure on erasure.id = item.erasure`),
    ).toEqual([{ count: 10_001, isCovered: true }]);
    await expect(releaseRestored(suite.db)).rejects.toThrow("has not completed");

    await cancelErasure(suite.db, (await findHold(suite.db.pool))!.erasure!);
    await rowsOf("update admin.erasure set erased_item = last_item");
    await holdRestored(suite.db, []);
    await expect(releaseRestored(suite.db)).rejects.toThrow(/was cancelled.*restore --erased FILE/);
  },
);

test("a worker that was already sending loses its lease, and gets none until the release", async () => {
  const key = await webhookWith("0");
  const [claimed] = await claimQueues(suite.db, WORKER, [key]);
  await holdRestored(suite.db, []);
  expect(await rowsOf("select from delivery.queue where owner is not null")).toEqual([]);
  expect((await reloadQueues(suite.db, [claimed!.lease])).size).toBe(0);
  expect(await claimQueues(suite.db, WORKER, [key])).toEqual([]);
  await releaseRestored(suite.db);
  expect(await claimQueues(suite.db, WORKER, [key])).toHaveLength(1);
});

test("time on hold neither expires a delivery nor counts against an unavailable endpoint", async () => {
  const key = await webhookWith("2 days", "3.5 days", "4.5 days");
  await rowsOf(`update delivery.queue set circuit = '{"unavailableSince": 0}' where subscription = ${key}`);
  async function statesAfterRetention(): Promise<unknown[]> {
    const retention = { expiryMs: DAY_MS, deliveredMs: DAY_MS, failedMs: DAY_MS };
    await applyRetention(suite.db, createEventStore(suite.db), retention, new AbortController().signal);
    return (await rowsOf("select state from delivery.delivery order by queued_at desc")).map(
      (row) => row["state"],
    );
  }
  await holdRestored(suite.db, []);
  await rowsOf("update admin.restore set held_at = now() - interval '3 days'");
  expect(await statesAfterRetention()).toEqual(["PENDING", "PENDING", "PENDING"]);

  await releaseRestored(suite.db);
  expect(await statesAfterRetention()).toEqual(["PENDING", "PENDING", "FAILED"]);
  const [queue] = await rowsOf(
    `select circuit -> 'unavailableSince' as since from delivery.queue where subscription = ${key}`,
  );
  expect(Number(queue!["since"]) / DAY_MS).toBeCloseTo(3, 1);
});

test("retention waits for the release, while other maintenance goes on", async () => {
  await holdRestored(suite.db, []);
  const runs = { retention: 0, other: 0 };
  const task = (name: keyof typeof runs, everyMs: number) => ({
    name,
    everyMs,
    run: async () => void (runs[name] += 1),
  });
  const telemetry = createTelemetry(silentLogger);
  const stopping = new AbortController();
  const running = createMaintain({
    db: suite.db,
    events: createEventStore(suite.db),
    store: storeMaintenance(suite.db, silentLogger, telemetry),
    telemetry,
    log: silentLogger,
    intervalMs: 20,
    rowRetention: [task("retention", DAY_MS)],
    tasks: [task("other", 0)],
  }).run(stopping.signal);
  await using _stop = { [Symbol.asyncDispose]: () => (stopping.abort(), running) };
  await expect.poll(() => runs.other, { timeout: 30_000 }).toBeGreaterThan(1);
  expect(runs.retention).toBe(0);
  await releaseRestored(suite.db);
  await expect.poll(() => runs.retention, { timeout: 30_000 }).toBe(1);
});

test("a partition that the backup has no checkpoint for is read from its start", async () => {
  const claim = (partition: number) => takeOver(suite.db, { group: "g", topic: "t", partition, owner: "a" });
  expect((await claim(0)).hasBegun).toBe(false);
  await holdRestored(suite.db, []);
  await releaseRestored(suite.db);
  expect((await claim(1)).hasBegun).toBe(true);
});

test("a database that is empty, older or newer is refused", async () => {
  await using empty = await createEmptyDatabase();
  await using db = openDatabase(empty.url);
  await expect(holdRestored(db, [])).rejects.toThrow("Load the backup");
  await db.pool.query(
    `create schema migration; create table migration.applied as select '0001_events.sql' as name`,
  );
  await expect(holdRestored(db, [])).rejects.toThrow(/Nothing is on hold.*migrate/);
  await db.pool.query("insert into migration.applied values ('9999_later.sql')");
  await expect(holdRestored(db, [])).rejects.toThrow("newer version");
});

test("a list is read from UTF-8 or UTF-16, and one bad line rejects it", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-restore-"));
  const file = join(folder.path, "erased.jsonl");
  const read = (text: string, encoding: BufferEncoding = "utf8") => (
    writeFileSync(file, text, encoding),
    readErasedList(file)
  );
  const line = `{"name":"events/shop:1","time":"1970-01-01T00:00:00.000001Z","eraseTime":"1970-01-01T00:00:00.002Z","erasedBy":"alice"}`;
  await expect(readErasedList(file)).rejects.toThrow("Cannot read the list");
  for (const encoding of ["utf8", "utf16le"] as const)
    expect(await read(`\ufeff${line}\r\n\r\n`, encoding)).toEqual([item(1)]);
  for (const bad of [
    line.slice(0, -1),
    "{}",
    line.replace("events/", "types/"),
    line.replace("alice", "\\u0000"),
  ])
    await expect(read(`${line}\n${bad}\n`)).rejects.toThrow("Line 2");
});
