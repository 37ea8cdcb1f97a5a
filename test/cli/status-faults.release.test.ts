/** @module-tag kafka */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { checkVacuum } from "../../server/status/vacuum.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { createTestDatabase } from "../support/database.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { doctor, GREEN, problem, soon } from "../support/cli/faults.ts";
import { readRows, readStatus } from "../support/cli/status.ts";
import { startWeir } from "../support/weir.ts";

vi.setConfig({ testTimeout: 180_000 });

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

  await queryOnce(url, `alter database ${name} set default_transaction_read_only = on`);
  await expectCause("default_transaction_read_only is on");
  await queryOnce(url, `select pg_terminate_backend(pid) from pg_stat_activity where datname = '${name}'`);
  await expectCause("default_transaction_read_only is on");
  await queryOnce(url, `alter database ${name} reset default_transaction_read_only`);
  await expect.poll(async () => (await readStatus(weir)).problems, soon).not.toHaveProperty("postgresql");

  await queryOnce(url, "checkpoint");
  await postgres.kill();
  writeFileSync(join(folder, "postgres", "standby.signal"), "", { mode: 0o666 });
  await postgres.start();
  await expectCause("the server is a standby");
  await expect(fixture.clients.subscriptions.pauseSubscription({ name: pulled.name })).rejects.toThrow(
    "The database is read-only",
  );
});

test("offsets that cannot be read are skipped at first, and a problem after a minute", async () => {
  await using weir = await startWeir({ eventLog: "postgres" });
  const { status } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  await queryOnce(weir.databaseUrl, "alter table event_log.assignment rename to hidden");
  expect(await readRows(weir)).toMatchObject({
    progress: expect.stringMatching(/^skipped: storing not checked/),
  });
  // This installation has no workers, which is the only problem so far.
  expect((await readStatus(weir)).problems).toEqual({
    [`consumers/${weir.group}`]: expect.stringContaining("no workers") as string,
  });

  await expect
    .poll(async () => (await readStatus(weir)).problems["storing"], soon)
    .toMatch(/^Storing could not be checked\. Last error: Fetching the offsets/);
  expect((await status.getStatus({})).findings).toContainEqual(expect.objectContaining({ part: "storing" }));
  await queryOnce(weir.databaseUrl, "alter table event_log.hidden rename to assignment");
  expect(await readRows(weir)).toMatchObject({ progress: "ok: no work has stopped" });
});

test("a transaction that has blocked a partition for a minute is named as the cause", async () => {
  await using broker = await openBroker();
  await using weir = await startWeir({ workers: true });
  await untilConsuming(weir);
  const transaction = await broker.openTransaction(weir.topic, "open", 120_000);
  await queryOnce(weir.databaseUrl, "update consumer.checkpoint set updated_at = now() - interval '1 hour'");
  expect((await readStatus(weir)).problems).not.toHaveProperty("storing");
  await expect
    .poll(async () => (await readStatus(weir)).problems["storing"], soon)
    .toMatch(/in partition \d\. Another producer's open transaction/);
  await transaction.abort();
  await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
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

test("a prepared transaction and a replication slot are named as what holds vacuum back", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-vacuum-");
  stack.defer(remove);
  const postgres = await startLocalPostgres(folder, {
    fsync: "off",
    wal_level: "logical",
    max_prepared_transactions: "1",
  });
  stack.defer(postgres.stop);
  const db = stack.use(openDatabase(postgres.urlOf("postgres")));
  const detail = async () => (await checkVacuum(db, { ageMs: 0, transactions: 0 }))[0]?.message;

  await db.pool.query("begin; prepare transaction 'forgotten'");
  expect(await detail()).toMatch(/^The prepared transaction \d+ /);
  await db.pool.query("rollback prepared 'forgotten'");
  await db.pool.query("select pg_create_logical_replication_slot('abandoned', 'pgoutput')");
  expect(await detail()).toMatch(/^The replication slot abandoned /);
  expect(await checkVacuum(db)).toEqual([]);
});
