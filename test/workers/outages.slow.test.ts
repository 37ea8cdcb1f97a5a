/** @module-tag kafka */
import { execFileSync } from "node:child_process";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "vitest";

import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { createProxy } from "../support/postgres/fixture.ts";
import {
  type WorkerFixture,
  eventRecords,
  openWorkerFixture,
  type Worker,
} from "../support/workers/fixture.ts";

const soon = { timeout: 30_000 };
/** Also allows for the backoff of a partition that has failed several times. */
const later = { timeout: 45_000 };

async function letters(fixture: WorkerFixture): Promise<number> {
  return (await fixture.read(fixture.deadLetters)).length;
}

function isStopped(worker: Worker): boolean {
  return (
    worker.persist.progress.every(({ state }) => state === "stopped") &&
    worker.role.unhealthyReason !== undefined
  );
}

// Not concurrent, because it must read a metric between two retries.
test("a database outage stops the partition without dead-lettering anything, until the database is back", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await using proxy = await createProxy(fixture.databaseUrl);
  await using worker = fixture.work({ databaseUrl: proxy.url });
  await fixture.publish(...eventRecords(fixture, 10));
  await expect.poll(() => fixture.committed(0), soon).toBe(10n);

  await proxy.cut();
  await fixture.publish(...eventRecords(fixture, 30));
  await expect.poll(() => isStopped(worker), soon).toBe(true);
  // The transaction is tried three times, and then the partition backs off.
  await expect.poll(() => worker.metric('weir_persist_batches_total{outcome="failed"}'), soon).toBe(3);
  expect(worker.role.unhealthyReason).toMatch(/ECONNREFUSED|connect/i);
  // Lag must still be reported for a stopped partition.
  const partition = `group="${fixture.group}",topic="${fixture.events}",partition="0"`;
  await expect.poll(() => worker.metric(`weir_consumer_lag{${partition}}`), soon).toBe(30);
  expect(await fixture.committed(0)).toBe(10n);
  expect(await fixture.checkpoint(0)).toBe(10n);

  await proxy.restore();
  await expect.poll(() => fixture.committed(0), later).toBe(40n);
  expect(await fixture.rows()).toBe(40);
  expect(await letters(fixture)).toBe(0);
  expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(0);
  expect(worker.role.unhealthyReason).toBeUndefined();
}, 90_000);

test.concurrent("a database that accepts connections but never responds counts as unavailable", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await using proxy = await createProxy(fixture.databaseUrl);
  await using worker = fixture.work({
    databaseUrl: proxy.url,
    statementTimeoutMs: 500,
    connectTimeoutMs: 3_000,
  });
  await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "assigned" }]);
  proxy.silence();
  await fixture.publish(...eventRecords(fixture, 5));
  await expect.poll(() => isStopped(worker), later).toBe(true);
  expect(await fixture.committed(0)).toBeUndefined();
  expect(await letters(fixture)).toBe(0);
}, 90_000);

test.concurrent("a worker started during a database outage begins once the database is back", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await using proxy = await createProxy(fixture.databaseUrl);
  await proxy.cut();
  await fixture.publish(...eventRecords(fixture, 5));
  await using worker = fixture.work({ databaseUrl: proxy.url });
  await expect
    .poll(() => worker.role.unhealthyReason, soon)
    .toMatch(/^the desired state of group .* is not known yet$/);
  // It does not join the group until it knows.
  expect(worker.persist.progress).toEqual([]);
  await proxy.restore();
  await expect.poll(() => fixture.committed(0), later).toBe(5n);
  expect(await fixture.rows()).toBe(5);
}, 90_000);

test.concurrent("an unavailable dead-letter topic blocks only the partition that needs it", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(2);
  const missing = fixture.broker.name("missing");
  const poison = {
    topic: fixture.events,
    partition: 0,
    key: null,
    value: null,
    headers: [],
    timestamp: Date.now(),
  };
  await fixture.publish(...eventRecords(fixture, 3, 0), poison, ...eventRecords(fixture, 5, 1));
  await using worker = fixture.work({ deadLetters: missing, publishTimeoutMs: 2_000 });
  await expect.poll(() => fixture.committed(1), soon).toBe(5n);
  await expect
    .poll(() => worker.persist.progress, soon)
    .toContainEqual(expect.objectContaining({ partition: 0, state: "stopped" }));
  await expect.poll(() => worker.role.unhealthyReason, soon).toContain(missing);
  expect(await fixture.committed(0)).toBeUndefined();
  expect(await fixture.checkpoint(0)).toBeUndefined();

  await fixture.broker.topic(1, {}, missing);
  await expect.poll(() => fixture.committed(0), later).toBe(4n);
  expect(await fixture.read(missing)).toHaveLength(1);
  expect(await fixture.rows()).toBe(8);
}, 90_000);

test("after a failover to a copy that was behind, quiet partitions are completed without a new record", async ({
  expect,
  onTestFinished,
}) => {
  const { folder, remove } = createServiceFolder("weir-failover-");
  onTestFinished(remove);
  const postgres = await startLocalPostgres(folder, { fsync: "off" });
  onTestFinished(postgres.stop);
  const [primary, copy] = [join(folder, "postgres"), join(folder, "copy")];
  await using fixture = await openWorkerFixture(3, postgres.urlOf("postgres"));
  const committed = () => Promise.all([0, 1, 2].map((partition) => fixture.committed(partition)));
  await using worker = fixture.work();
  // In the copy, partition 0 will be behind, partition 1 will have no checkpoint, and partition 2 will be complete.
  await fixture.publish(...eventRecords(fixture, 5, 0), ...eventRecords(fixture, 2, 2));
  await expect.poll(committed, later).toEqual([5n, undefined, 2n]);
  await postgres.stop();
  execFileSync("cp", ["-a", primary, copy]);
  await postgres.start();
  await fixture.publish(...eventRecords(fixture, 4, 0), ...eventRecords(fixture, 3, 1));
  await expect.poll(committed, later).toEqual([9n, 3n, 2n]);

  await postgres.stop();
  rmSync(primary, { recursive: true });
  renameSync(copy, primary);
  await postgres.start();

  await expect.poll(() => fixture.rows(), later).toBe(14);
  expect((await fixture.db.pool.query("select from consumer.skip")).rowCount).toBe(0);
  const reopened = worker.log.lines.filter(([, message]) => message.startsWith("A checkpoint moved back"));
  expect(new Set(reopened.map(([, , fields]) => (fields as { partition: number }).partition))).toEqual(
    new Set([0, 1]),
  );
  await expect.poll(() => worker.role.unhealthyReason, later).toBeUndefined();
}, 120_000);
