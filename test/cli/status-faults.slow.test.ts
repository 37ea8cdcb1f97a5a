/** @module-tag kafka */
import { writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, test, vi } from "vitest";

import { type Finding } from "#runtime/finding.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { openBroker } from "../kafka/broker.ts";
import { untilConsuming } from "../sdk/running-consumer.ts";
import { createTestDatabase } from "../support/database.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { deleteTopics } from "../support/topic.ts";
import { type Weir } from "../support/weir.ts";
import { startCommand } from "./command.ts";
import { readStatus, runCli } from "./status.ts";

vi.setConfig({ testTimeout: 180_000 });

const soon = { timeout: 90_000, interval: 500 };
const GREEN = { code: 0, problems: {} };

async function query<Row extends pg.QueryResultRow>(url: string, text: string): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    return (await client.query<Row>(text)).rows;
  } finally {
    await client.end();
  }
}

async function groupOf(weir: Weir): Promise<string> {
  const { consumers } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  return (await consumers.listConsumers({})).consumers[0]!.name.slice("consumers/".length);
}

async function doctor(weir: Weir, check: string): Promise<Finding | undefined> {
  const env = {
    WEIR_KAFKA_BROKERS: weir.brokers,
    WEIR_DATABASE_URL: weir.databaseUrl,
    WEIR_TOPIC_EVENTS: weir.topic,
    WEIR_TOPIC_DEAD_LETTERS: weir.deadLetterTopic,
    WEIR_PERSIST_GROUP: await groupOf(weir),
  };
  const { stdout } = await startCommand(["doctor", "--json"], { cwd: tmpdir(), env }).ended;
  return (JSON.parse(stdout) as { findings: Finding[] }).findings.find((each) => each.check === check);
}

const problem = (text: string) => ({ status: "problem", message: expect.stringContaining(text) as string });

test("a deleted topic is a problem with a period, until the operator acknowledges the loss", async () => {
  await using broker = await openBroker();
  await using fixture = await startDeliveryFixture();
  const { weir } = fixture;
  await untilConsuming(weir);
  const source = await fixture.pull();
  await source.publish("stored");
  const watermark = () => query(weir.databaseUrl, "select from consumer.watermark");
  await expect.poll(watermark, soon).toHaveLength(1);
  const check = `Kafka topic ${weir.topic}`;
  expect(await doctor(weir, check)).toMatchObject({ status: "ok" });
  const group = await groupOf(weir);
  await runCli(weir, "consumers", "stop", group);
  const unstoredAt = Date.now();

  await deleteTopics(weir.brokers, [weir.topic]);
  const detail = async () => (await readStatus(weir)).problems["events topic"];
  await expect.poll(detail, soon).toMatch(/was deleted. Events that were accepted after 20\S+ may be lost/);
  expect(await doctor(weir, check)).toMatchObject(problem("It was deleted"));
  expect(await runCli(weir, "audit")).toMatchObject({ code: 3, stderr: expect.stringMatching(/not exist/) });

  await broker.admin.createTopic({ name: weir.topic, partitions: 3, replication: 1, config: {} });
  await expect.poll(detail, soon).toContain("was recreated or truncated");
  expect(await doctor(weir, check)).toMatchObject(problem("It was recreated"));
  expect(await runCli(weir, "audit", "--acknowledge-loss")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/accepted from 20\S+ until now may be lost/),
  });

  expect(await runCli(weir, "consumers", "restart", group, "--to", "earliest", "--yes")).toMatchObject({
    code: 0,
  });
  expect(await detail()).toContain("audit --acknowledge-loss");
  const audit = await runCli(weir, "audit", "--json");
  const { lossPeriods } = JSON.parse(audit.stdout) as { lossPeriods: Record<string, string>[] };
  expect({ code: audit.code, lossPeriods }).toMatchObject({
    code: 1,
    lossPeriods: [{ acknowledgeTime: null }],
  });
  expect(Date.parse(lossPeriods[0]!["startTime"]!)).toBeLessThan(unstoredAt);
  expect(Date.parse(lossPeriods[0]!["endTime"]!)).toBeGreaterThan(unstoredAt);

  expect(await runCli(weir, "audit", "--acknowledge-loss")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/may be lost \(acknowledged at .*\nEvery offset of the current log is/),
  });
  await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);

  await deleteTopics(weir.brokers, [weir.deadLetterTopic]);
  await expect
    .poll(() => doctor(weir, `Kafka topic ${weir.deadLetterTopic}`), soon)
    .toMatchObject(problem("its dead letters are lost"));
});

test("a read-only database and a standby are named as the cause, and searches stay ready", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-read-only-");
  stack.defer(remove);
  const postgres = await startLocalPostgres(folder, { fsync: "off" });
  stack.defer(postgres.stop);
  const url = postgres.urlOf("postgres");
  const databaseUrl = (await createTestDatabase(url)).url;
  const name = new URL(databaseUrl).pathname.slice(1);
  const fixture = stack.use(await startDeliveryFixture({ databaseUrl, workers: false }));
  const { weir } = fixture;
  const pulled = await fixture.pull();

  async function expectCause(cause: string): Promise<void> {
    await expect.poll(async () => (await readStatus(weir)).problems["postgresql"], soon).toContain(cause);
    const readyz = async (): Promise<unknown> => (await fetch(`${weir.baseUrl}/readyz`)).json();
    await expect.poll(readyz, soon).toMatchObject({
      status: "ready",
      dependencies: { postgresql: { ready: true, problem: expect.stringContaining(cause) as string } },
    });
    await expect.poll(async () => JSON.stringify(await readyz()), soon).not.toContain("Start a worker");
    expect(await doctor(weir, "PostgreSQL rights")).toMatchObject(problem(cause));
  }

  await query(url, `alter database ${name} set default_transaction_read_only = on`);
  await expectCause("default_transaction_read_only is on");
  await query(url, `select pg_terminate_backend(pid) from pg_stat_activity where datname = '${name}'`);
  await expectCause("default_transaction_read_only is on");
  await query(url, `alter database ${name} reset default_transaction_read_only`);
  await expect.poll(async () => (await readStatus(weir)).problems, soon).not.toHaveProperty("postgresql");

  await query(url, "checkpoint");
  await postgres.kill();
  writeFileSync(join(folder, "postgres", "standby.signal"), "", { mode: 0o666 });
  await postgres.start();
  await expectCause("the server is a standby");
  await expect(fixture.clients.subscriptions.pauseSubscription({ name: pulled.name })).rejects.toThrow(
    "The database is read-only",
  );
});

test("missing delivery topics are a problem until they are created", async () => {
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  await using fixture = await startDeliveryFixture({ workers: false });
  const { weir } = fixture;
  const topic = broker.name("results");
  await weir.startWorker({ WEIR_TOPIC_MANAGEMENT: "verify", WEIR_TOPIC_DELIVERY_RESULTS: topic });
  await untilConsuming(weir);
  await (await fixture.webhook({ url: receiver.url })).publish("1");

  await expect
    .poll(() => readStatus(weir), soon)
    .toEqual({ code: 1, problems: { "deliver role": expect.stringContaining(topic) as string } });
  await broker.topic(1, {}, topic);
  await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
});
