/** @module-tag kafka */

import pg from "pg";
import { test, vi } from "vitest";

import { unaccounted } from "./audit.ts";
import {
  accepted,
  type WorkerFixture,
  eventRecord,
  eventRecords,
  openWorkerFixture,
} from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";

const soon = { timeout: 40_000, interval: 100 };

async function owner(fixture: WorkerFixture, partition = 0): Promise<string | undefined> {
  const { rows } = await fixture.db.pool.query<{ owner: string }>(
    "select owner from consumer.checkpoint where partition = $1",
    [partition],
  );
  return rows[0]?.owner;
}

test.concurrent("a worker that is suspended in the middle of a batch is fenced when it resumes", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const env = { WEIR_DATABASE_STATEMENT_TIMEOUT: "2s", WEIR_WORKER_ROLES: "persist" };
  await using paused = await startWorkerProcess(fixture, env);
  await fixture.publish(...eventRecords(fixture, 5));
  await expect.poll(() => fixture.committed(0), soon).toBe(5n);
  const former = await owner(fixture);

  // Lock one event's key, so that its batch blocks between the checkpoint update and COMMIT.
  const event = accepted();
  const held = new pg.Client({ connectionString: fixture.databaseUrl });
  await held.connect();
  await held.query("begin");
  await held.query(
    `insert into events.event (source, id, occurred_at, receive_time, "offset", partition, data_size, type, topic, principal, tags, extensions, terms)
     values ($1, $2, $3, now(), 9, 9, 0, 't', 'other', 'p', '{}', '{}', '{}')`,
    [event.event.source, event.event.id, event.event.time!.text],
  );
  await fixture.publish(eventRecord(fixture, event), ...eventRecords(fixture, 9));
  await vi.waitFor(async () => {
    const { rowCount } = await fixture.db.pool.query(
      "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query like '%copy events.event%'",
    );
    expect(rowCount).toBe(1);
  }, soon);
  process.kill(paused.child.pid, "SIGSTOP");
  await using other = await startWorkerProcess(fixture, env);
  // Kafka reassigns the partition when the suspended worker's session expires.
  await expect.poll(() => owner(fixture), soon).not.toBe(former);
  await held.end();
  await expect.poll(() => fixture.committed(0), soon).toBe(15n);
  expect(await fixture.rows()).toBe(15);

  process.kill(paused.child.pid, "SIGCONT");
  // It finds out from either PostgreSQL (fenced) or Kafka (session expired), whichever it contacts first.
  await expect
    .poll(() => paused.output(), soon)
    .toMatch(/Another worker has taken|Consuming was interrupted|A partition cannot be consumed/);
  await expect.poll(() => fixture.broker.members(fixture.group), soon).toBe(2);
  expect(await paused.metric('weir_persist_records_total{outcome="written"}')).toBe(5);
  expect(await paused.metric('weir_persist_records_total{outcome="redelivered"}')).toBe(0);
  expect([await fixture.committed(0), await fixture.checkpoint(0), await fixture.rows()]).toEqual([
    15n,
    15n,
    15,
  ]);

  // Both keep running, and each event is stored once.
  await fixture.publish(...eventRecords(fixture, 10));
  await expect.poll(() => fixture.committed(0), soon).toBe(25n);
  expect(await fixture.rows()).toBe(25);
  expect(await unaccounted(fixture)).toBe(0n);
  expect(other.child.exit()).toBeUndefined();
}, 150_000);

test.concurrent("workers share the partitions, and if one is killed the others store every event once", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(4);
  await using one = await startWorkerProcess(fixture);
  await using other = await startWorkerProcess(fixture);
  const owners = async (): Promise<number> =>
    (await fixture.db.pool.query("select from consumer.checkpoint group by owner")).rowCount ?? 0;
  await expect.poll(owners, soon).toBe(2);
  const all = (): Promise<void> =>
    fixture.publish(...[0, 1, 2, 3].flatMap((partition) => eventRecords(fixture, 200, partition)));
  await all();
  await expect.poll(() => fixture.rows(), soon).toBe(800);

  await all();
  one.child.kill();
  await one.child.exited;
  await all();
  await expect.poll(() => fixture.rows(), { ...soon, timeout: 60_000 }).toBe(2_400);
  await expect.poll(() => other.readyz(), soon).toMatchObject({ status: "ready" });
}, 120_000);
