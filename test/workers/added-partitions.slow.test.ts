/** @module-tag kafka */
import { expect, test } from "vitest";

import { reportMember } from "#postgres/consumers/control.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createReconcile } from "../../workers/dead-letters/reconcile.ts";
import { createBacklog } from "../../workers/persist/backlog.ts";
import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";

const soon = { timeout: 50_000 };

test("a running worker stores and dead-letters the records of added partitions", async () => {
  await using fixture = await openWorkerFixture(2);
  const { broker, db, group, events: topic } = fixture;
  await using _worker = fixture.work();
  await fixture.publish(...eventRecords(fixture, 1));
  await expect.poll(() => fixture.rows(), soon).toBe(1);

  await broker.addPartitions(topic, 6);
  const poison = { topic, partition: 5, key: null, value: null, headers: [], timestamp: Date.now() };
  await fixture.publish(...[2, 3, 4, 5].flatMap((partition) => eventRecords(fixture, 2, partition)), poison);
  await expect.poll(() => fixture.rows(), soon).toBe(9);
  await expect.poll(() => fixture.checkpoint(5), soon).toBe(3n);

  await db.pool.query("delete from consumer.dead_letter");
  const reconcile = createReconcile({
    ...broker,
    db,
    letters: { name: fixture.deadLetters },
    owner: { group, topic },
  });
  await reconcile(new Date(), new AbortController().signal);
  expect((await db.pool.query("select partition from consumer.dead_letter")).rows).toEqual([
    { partition: 5 },
  ]);
}, 90_000);

test("exactly one worker reports the lag of a partition that is not assigned", async () => {
  await using fixture = await openWorkerFixture(2);
  const { broker, db, group, events: topic } = fixture;
  await broker.addPartitions(topic, 3);
  await fixture.publish(
    ...eventRecords(fixture, 1),
    ...eventRecords(fixture, 2, 1),
    ...eventRecords(fixture, 7, 2),
  );
  const workers = ["a", "b"];
  const lags: string[] = [];
  for (const [partition, owner] of workers.entries()) {
    for (const [index, worker] of workers.entries()) {
      const done = { generation: 1n, revision: 0n, records: 0n, error: "", startedAt: 0 };
      await reportMember(db, { ...done, group, worker, memberId: "", state: "RUNNING", partitions: [index] });
    }
    const telemetry = createTelemetry(broker.log);
    const progress = [{ topic, partition, state: "assigned", nextOffset: 0n } as const];
    using backlog = createBacklog({
      ...broker,
      db,
      group,
      topic,
      owner,
      telemetry,
      persist: { progress, takeOvers: 1 },
    });
    await backlog.refresh();
    const series = (await telemetry.page()).body.matchAll(
      /^weir_consumer_lag\{.*partition="(\d)"\} (\d+)$/gm,
    );
    lags.push(...Array.from(series, ([, number, lag]) => `partition ${number}: ${lag}`));
  }
  expect(lags.toSorted()).toEqual(["partition 0: 1", "partition 1: 2", "partition 2: 7"]);
}, 90_000);
