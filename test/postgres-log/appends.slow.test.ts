import { spawn } from "node:child_process";
import { once } from "node:events";
import pg from "pg";
import { afterAll, expect, onTestFinished, test } from "vitest";

import { type EventLog, type Producer } from "#event-log/log.ts";
import { openConnections } from "#event-log/postgres/connections.ts";
import { transaction } from "#postgres/db/tx.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";

import { findPgDump } from "../support/programs/find.ts";
import { consume } from "../support/event-log/consuming.ts";
import { publishAll, textRecord, uniqueName } from "../support/event-log/harness.ts";
import { startProxy } from "../support/kafka/proxy.ts";
import { createTestDatabase } from "../support/database.ts";
import { readLog } from "../support/event-log.ts";
import { openHarness, openLogAt } from "../support/event-log/postgres-harness.ts";

const pgDump = findPgDump();
const database = await createTestDatabase();
const harness = openHarness(database.url);
const { db, telemetry } = harness;
afterAll(async () => {
  await harness[Symbol.asyncDispose]();
  await database[Symbol.asyncDispose]();
});

const producerOf = (eventLog: EventLog, name: string, publishTimeoutMs = 50_000): Producer =>
  eventLog.createProducer({ topics: [{ name, maxMessageBytes: 1_048_576 }], telemetry, publishTimeoutMs });

const valuesOf = async (topic: string): Promise<string[]> =>
  (await readLog({ brokers: "", databaseUrl: database.url }, topic)).map(({ value }) => String(value));

async function openProxied() {
  const url = new URL(database.url);
  const proxy = await startProxy(Number(url.port));
  url.host = proxy.address;
  const eventLog = openLogAt(url.href);
  onTestFinished(async () => {
    await eventLog[Symbol.asyncDispose]();
    await proxy[Symbol.asyncDispose]();
  });
  return { proxy, eventLog };
}

/** Locks a topic's partition 0 as an append does. Returns the function that unlocks it. */
async function lockFirstPartition(topic: string): Promise<() => Promise<void>> {
  const client = new pg.Client(database.url);
  await client.connect();
  await client.query("begin");
  await client.query("select from event_log.partition where topic = $1 and partition = 0 for no key update", [
    topic,
  ]);
  return () => client.end();
}

async function untilAppendsWait(count: number): Promise<void> {
  const waiting = `select from pg_stat_activity
    where datname = current_database() and application_name = 'weir log append' and wait_event_type = 'Lock'`;
  await expect.poll(async () => (await db.pool.query(waiting)).rowCount).toBe(count);
}

test("a record whose commit response was lost is acknowledged at its offset, and is in the log once", async () => {
  const topic = await harness.topic(1);
  const { proxy, eventLog } = await openProxied();
  await using producer = producerOf(eventLog, topic);
  await producer.ready;
  const unlock = await lockFirstPartition(topic);
  const lost = producer.publish(textRecord(topic, 0, "lost"));
  await untilAppendsWait(1);
  const later = producer.publish(textRecord(topic, 0, "later"));
  proxy.mode = "swallow";
  await unlock();
  await expect.poll(() => valuesOf(topic)).toEqual(["lost"]);
  proxy.mode = "pass";
  proxy.cut();

  expect(await Promise.all([lost, later])).toMatchObject([
    { outcome: "acknowledged", position: { offset: 0n } },
    { outcome: "acknowledged", position: { offset: 1n } },
  ]);
  expect(await valuesOf(topic)).toEqual(["lost", "later"]);
});

test("an attempt that outlives its connection and its caller is unknown, and is not overtaken by a later record", async () => {
  const topic = await harness.topic(2);
  const { proxy, eventLog } = await openProxied();
  await using producer = producerOf(eventLog, topic);
  await producer.ready;
  const unlock = await lockFirstPartition(topic);
  const caller = new AbortController();
  const first = producer.publish(textRecord(topic, 0, "first"), caller.signal);
  await untilAppendsWait(1);
  caller.abort();
  expect(await first).toMatchObject({ outcome: "unknown" });
  // No lock holds this one back, so only the producer can.
  const second = producer.publish(textRecord(topic, 1, "second"));
  // PostgreSQL does not notice that the client of a waiting statement is gone.
  proxy.cut();
  await untilAppendsWait(2);
  expect(await valuesOf(topic)).toEqual([]);
  await unlock();

  expect(await second).toMatchObject({ outcome: "acknowledged" });
  expect(await valuesOf(topic)).toEqual(["first", "second"]);
});

test("a record that the database has certainly not written is refused", async () => {
  await using own = await createTestDatabase();
  await using other = openHarness(own.url);
  const topic = await other.topic(1);
  await other.db.pool.query("select admin.use_event_log('kafka')");
  await using producer = producerOf(other.eventLog, topic, 500);
  await producer.publish(textRecord(topic, 0, "first"));

  // From now on it fails fast, so no attempt can be in flight when a record's time is up.
  await expect
    .poll(async () => producer.publish(textRecord(topic, 0, "next")))
    .toMatchObject({
      outcome: "refused",
      detail: expect.stringContaining("Set WEIR_KAFKA_BROKERS") as string,
    });
  expect((await other.eventLog.admin.logRanges(topic)).get(0)?.end).toBe(0n);
});

test("producers that append to the same partitions in opposite orders leave no gap and do not deadlock", async () => {
  const topic = await harness.topic(8);
  await using consuming = consume(harness, topic);
  const logs = [0, 1, 2, 3].map(() => openLogAt(database.url));
  onTestFinished(async () => void (await Promise.all(logs.map((each) => each[Symbol.asyncDispose]()))));
  let batches = 0;
  const counting = {
    ...telemetry,
    record: (name: string) => void (batches += Number(name === "weir.publish.batch.size")),
  };

  await Promise.all(
    logs.map(async (eventLog, index) => {
      const topics = [{ name: topic, maxMessageBytes: 1_000 }];
      await using producer = eventLog.createProducer({
        topics,
        telemetry: counting,
        publishTimeoutMs: 50_000,
      });
      const partitions = Array.from({ length: 8 }, (_, at) => (index % 2 === 0 ? at : 7 - at));
      for (let round = 0; round < 50; round++)
        await Promise.all(
          partitions.map((each) => producer.publish(textRecord(topic, each, `${index} ${round}`))),
        );
    }),
  );

  // Each producer sends one batch of 8 records in each of the 50 rounds. A batch that failed would have been sent again.
  expect(batches).toBe(logs.length * 50);
  await expect.poll(() => consuming.values().length).toBe(logs.length * 50 * 8);
  for (let partition = 0; partition < 8; partition++)
    for (const index of logs.keys())
      expect(consuming.values(partition).filter((value) => value.startsWith(`${index} `))).toEqual(
        Array.from({ length: 50 }, (_, round) => `${index} ${round}`),
      );
});

test("an append does not wait for the log's reads, and leaves no dead rows for a long snapshot to keep", async () => {
  const topic = await harness.topic(1);
  await using producer = producerOf(harness.eventLog, topic);
  const versionOf = async () =>
    (await db.pool.query("select ctid from event_log.partition where topic = $1", [topic])).rows;
  const before = await versionOf();
  const blocker = new pg.Client(database.url);
  await blocker.connect();
  await blocker.query("begin; lock event_log.member");
  let answered = 0;
  const reads = Array.from({ length: 10 }, () =>
    harness.eventLog.admin.groupMembers("any").finally(() => (answered += 1)),
  );

  expect(await producer.publish(textRecord(topic, 0, "a"))).toMatchObject({ outcome: "acknowledged" });

  expect(answered).toBe(0);
  await blocker.end();
  await Promise.all(reads);
  expect(await versionOf()).toEqual(before);
});

test("an append that was planned while the log was empty does not read the earlier batches", async () => {
  await using own = await createTestDatabase();
  await using other = openHarness(own.url);
  const topic = await other.topic(1);
  await other.db.pool.query("analyze event_log.batch, event_log.partition");
  await using connections = openConnections(
    loadConfig(["database"], { WEIR_DATABASE_URL: own.url }),
    silentLogger,
  );

  const entriesRead = await transaction(connections.appends, async (tx) => {
    const append = "event_log.append($1, 1, n, '{0}', '{1}', '{0}', '{x}')";
    await tx.query({ text: `select from generate_series(1, 200) as n, ${append}`, values: [topic] });
    const text = "select pg_stat_get_xact_tuples_returned('event_log.batch_pkey'::regclass)::int as count";
    return (await tx.query<{ count: number }>({ text })).rows[0]!.count;
  });

  // Each of the 200 appends may read two index entries. Reading all earlier ones would take about 200 * 200 / 2.
  expect(entriesRead).toBeLessThanOrEqual(200 * 2);
});

test.skipIf(pgDump === undefined)("appends and retention go on while pg_dump runs", async () => {
  const [events, deadLetters] = [uniqueName("events"), uniqueName("dlq")];
  await using eventLog = openLogAt(database.url, { events, deadLetters, eventsPartitions: 1 });
  await eventLog.ensureTopics(silentLogger);
  await publishAll(
    harness,
    Array.from({ length: 20 }, () => textRecord(events, 0, "x".repeat(100_000))),
  );
  await db.pool.query("update event_log.batch set appended_at = now() - interval '8 days'");
  await eventLog.admin.moveOffsets("group", events, new Map([[0, 20n]]));
  // Nobody reads its output, so it stops with its snapshot and locks once the pipe is full.
  const dump = spawn(pgDump![0], ["--data-only", "--schema=event_log", database.url], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  onTestFinished(() => void dump.kill());
  await once(dump.stdout, "readable");

  await publishAll(harness, [textRecord(events, 0, "during")]);
  await eventLog.applyRetention!("group", new AbortController().signal);

  expect(await valuesOf(events)).toEqual(["during"]);
  expect(dump.exitCode).toBeNull();
});
