/** @module-tag kafka */
import { execFile } from "node:child_process";
import { getCompileCacheDir } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";

import { afterAll, beforeAll, expect, test } from "vitest";

import { becomeOriginal, markAsCopy } from "#postgres/restores/copies.ts";
import { pendingMigrations } from "#postgres/schema/migrate.ts";
import { loadConfig } from "#runtime/config.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { prepare } from "../../workers/prepare.ts";
import { type Broker, brokerConnection, createRecordingLogger, openBroker } from "../support/kafka/broker.ts";
import { createProxy, openDatabase, withoutProbeTimeout } from "../support/postgres/fixture.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createEmptyDatabase, createTestDatabase } from "../support/database.ts";
import { openWorkerFixture } from "../support/workers/fixture.ts";

let broker: Broker;
beforeAll(async () => {
  broker = await openBroker();
});
afterAll(() => broker[Symbol.asyncDispose]());

function topicSettings(): TopicsConfig {
  return {
    ...loadConfig(["topics"], {}).topics,
    events: broker.name("events"),
    eventsPartitions: 2,
    eventsRetentionMs: 86_400_000,
    deadLetters: broker.name("dlq"),
    deadLettersPartitions: 1,
    deadLettersRetentionMs: 86_400_000,
  };
}

test("prepares a new database and new topics, and changes nothing the second time", async () => {
  await using database = await createEmptyDatabase();
  const topics = topicSettings();
  await using _topics = broker.owning(topics.events, topics.deadLetters);
  const options = { databaseUrl: database.url, eventLog: await broker.openLog({ topics }), waitMs: 50_000 };
  const log = createRecordingLogger();
  expect(await prepare({ ...options, log })).toEqual([]);
  const said = log.lines.map(([, message]) => message);
  expect(said).toEqual(
    expect.arrayContaining([
      "Migration applied",
      "Table partition created",
      "Topic created",
      "Database is up to date",
    ]),
  );
  const aboutMigrations = log.lines.filter(
    ([level, message]) => level !== "debug" && /Migration|up to date/.test(message),
  );
  expect(aboutMigrations).toEqual([["info", "Database is up to date", { applied: expect.any(Number) }]]);
  expect(said).toContain("A topic has only one replica: losing its disk loses the log");
  await using db = openDatabase(database.url);
  expect(await pendingMigrations(withoutProbeTimeout(db))).toEqual([]);
  expect((await broker.admin.describeTopics([topics.events, topics.deadLetters])).size).toBe(2);

  const again = createRecordingLogger();
  expect(await prepare({ ...options, log: again })).toEqual([]);
  expect(again.lines.map(([, message]) => message)).not.toContain("Topic created");
  expect(again.lines).toContainEqual(["info", "Database is up to date", { applied: 0 }]);
});

test("on a copy, creates missing topics but leaves the original's topics as they are", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  const topics = topicSettings();
  await using _topics = broker.owning(topics.events, topics.deadLetters);
  /** Returns whether the retention of a topic was corrected. */
  async function prepareWith(eventsRetentionMs: number): Promise<boolean> {
    const eventLog = await broker.openLog({ topics: { ...topics, eventsRetentionMs } });
    const log = createRecordingLogger();
    expect(await prepare({ databaseUrl: database.url, eventLog, waitMs: 50_000, log })).toEqual([]);
    return log.lines.some(([, message]) => /corrected/i.test(message));
  }
  const retention = async () =>
    (await broker.admin.describeTopics([topics.events])).get(topics.events)?.config.get("retention.ms");

  await markAsCopy(db.pool);
  await prepareWith(86_400_000);
  expect([await prepareWith(3_600_000), await retention()]).toEqual([false, "86400000"]);

  await becomeOriginal(db.pool, undefined);
  expect(await prepareWith(3_600_000)).toBe(true);
  await expect.poll(retention).toBe("3600000");
});

test("waits for services that are still starting", async () => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  const topics = topicSettings();
  await using _topics = broker.owning(topics.events, topics.deadLetters);
  await proxy.cut();
  const log = createRecordingLogger();
  const preparing = prepare({
    databaseUrl: proxy.url,
    eventLog: await broker.openLog({ topics }),
    waitMs: 50_000,
    log,
  });
  await expect.poll(() => log.lines.map(([, message]) => message)).toContain("Waiting for PostgreSQL");
  await proxy.restore();
  expect(await preparing).toEqual([]);
});

test("gives up after the time limit, with one error per unavailable service", async () => {
  const connection = { ...brokerConnection(CLOSED_ADDRESS), connectTimeoutMs: 200, requestTimeoutMs: 500 };
  const databaseUrl = `postgres://weir:weir@${CLOSED_ADDRESS}/weir`;
  const errors = await prepare({
    databaseUrl,
    eventLog: await broker.openLog({ topics: topicSettings(), connection }),
    waitMs: 600,
    log: createRecordingLogger(),
  });
  expect(errors).toEqual([
    expect.stringMatching(/^PostgreSQL did not become available within 0\.6 s: .*ECONNREFUSED/),
    expect.stringMatching(`^Kafka did not become available within 0\\.6 s: .*${CLOSED_ADDRESS}`),
  ]);
});

test("creates no topic if the log is in PostgreSQL, or the database cannot say", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await db.pool.query("select admin.use_event_log('postgres')");
  const topics = topicSettings();
  const options = { eventLog: await broker.openLog({ topics }), waitMs: 0, log: createRecordingLogger() };
  expect(await prepare({ ...options, databaseUrl: database.url })).toEqual([
    expect.stringContaining("event log is in PostgreSQL"),
  ]);
  expect(await prepare({ ...options, databaseUrl: `postgres://weir@${CLOSED_ADDRESS}/weir` })).toEqual([
    expect.stringContaining("PostgreSQL did not become available"),
  ]);
  expect(await broker.admin.hasTopic(topics.events)).toBe(false);
});

test("says that topics are missing, and not that Kafka is unavailable, if it may not create them", async () => {
  await using database = await createTestDatabase();
  const topics = { ...topicSettings(), management: "verify" as const };
  const options = { databaseUrl: database.url, eventLog: await broker.openLog({ topics }) };
  const log = createRecordingLogger();
  expect(await prepare({ ...options, waitMs: 0, log })).toEqual([
    expect.stringMatching(`^Topics are missing.*: ${topics.events}, ${topics.deadLetters}. Create them`),
  ]);

  const preparing = prepare({ ...options, waitMs: 600_000, log });
  await expect
    .poll(() => log.lines.map(([, message]) => message))
    .toContain("Waiting for the topics to be created");
  await broker.topic(2, {}, topics.events);
  await broker.topic(1, {}, topics.deadLetters);
  expect(await preparing).toEqual([]);
});

test("does not retry permanent errors, and reports both services", async () => {
  await using database = await createEmptyDatabase();
  const topics = topicSettings();
  await broker.topic(5, {}, topics.events);
  await using _letters = broker.owning(topics.deadLetters);
  const missing = new URL(database.url);
  missing.pathname = "/no_such_database";
  const preparing = prepare({
    databaseUrl: missing.href,
    eventLog: await broker.openLog({ topics }),
    waitMs: 600_000,
    log: createRecordingLogger(),
  });
  const errors = await preparing;
  expect(errors).toEqual([
    expect.stringContaining('"no_such_database" does not exist. Create the database'),
    expect.stringContaining(`${topics.events} has 5 partitions and 2 are configured`),
  ]);
});

test("weir migrate reports topics with too few replicas, and how to fix them", async () => {
  await using fixture = await openWorkerFixture();
  const { stdout } = await promisify(execFile)(process.execPath, ["workers/setup.ts"], {
    cwd: join(import.meta.dirname, "../.."),
    env: {
      PATH: process.env["PATH"],
      NODE_COMPILE_CACHE: getCompileCacheDir(),
      WEIR_LOG_FORMAT: "json",
      WEIR_DATABASE_URL: fixture.databaseUrl,
      WEIR_KAFKA_BROKERS: fixture.broker.connection.brokers.join(","),
      WEIR_TOPIC_EVENTS: fixture.events,
      WEIR_TOPIC_EVENTS_PARTITIONS: String(fixture.partitions),
      WEIR_TOPIC_DEAD_LETTERS: fixture.deadLetters,
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_TOPIC_REPLICATION: "3",
    },
  });
  expect(stdout).toContain(`${fixture.events} has 1 of 3, ${fixture.deadLetters} has 1 of 3`);
  expect(stdout).toContain("kafka-reassign-partitions.sh");
});
