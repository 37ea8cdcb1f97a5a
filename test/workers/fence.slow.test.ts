/** @module-tag kafka */
import { randomUUID } from "node:crypto";

import { expect, test } from "vitest";

import { type DeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { createPersist, type Persist } from "../../workers/persist/persist.ts";
import { readTopic } from "../support/topic.ts";
import { createProxy } from "../support/postgres/fixture.ts";
import { type WorkerFixture, eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";

const soon = { timeout: 30_000 };

const noLetters = (): Promise<never> => Promise.reject(new Error("this test expects no dead letters"));

/** A persist handler without a consumer, which the test calls directly. */
function idleWorker(
  { db, group, broker }: WorkerFixture,
  writeDeadLetter: DeadLetterWriter = noLetters,
): Persist {
  return createPersist({
    db,
    admin: broker.admin,
    store: createEventStore(db),
    writeDeadLetter,
    group,
    owner: `test/${randomUUID()}`,
    telemetry: broker.telemetry,
    log: broker.log,
  });
}

async function recordsOf(fixture: WorkerFixture): Promise<readonly ReceivedRecord[]> {
  return readTopic(fixture.broker.connection.brokers.join(","), fixture.events);
}

test("the older of two claims writes neither rows nor a checkpoint", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 10));
  const records = await recordsOf(fixture);
  const partition = { topic: fixture.events, partition: 0 };
  const log = { start: 0n, end: 10n, stable: 10n, committed: undefined, topicId: undefined };
  const signal = new AbortController().signal;
  const [former, present] = [idleWorker(fixture), idleWorker(fixture)];
  expect(await former.assigned(partition, log)).toBe(0n);
  expect(fixture.broker.log.lines.flat().join()).toContain("do not provide topic ids");
  await former.records(partition, records.slice(0, 2), signal);
  expect(await present.assigned(partition, log)).toBe(2n);

  await expect(former.records(partition, records.slice(2, 8), signal)).rejects.toThrow(
    "Another worker has taken",
  );
  expect(await fixture.rows()).toBe(2);
  expect(await fixture.checkpoint(0)).toBe(2n);

  await present.records(partition, records.slice(2), signal);
  expect(await fixture.rows()).toBe(10);
  expect(await fixture.checkpoint(0)).toBe(10n);
  // The claim is dropped, so even a retry needs a new takeover.
  await expect(former.records(partition, records.slice(2, 8), signal)).rejects.toThrow("was not taken over");
});

test("each owner of a partition dead-letters a record once, and the index points to the last copy", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish({ ...eventRecords(fixture, 1)[0]!, headers: [] });
  const records = await recordsOf(fixture);
  const partition = { topic: fixture.events, partition: 0 };
  const range = { start: 0n, end: 1n, stable: 1n, committed: undefined, topicId: undefined };
  const signal = new AbortController().signal;
  let letters = 0n;
  const writeDeadLetter: DeadLetterWriter = () => {
    const position = { topic: fixture.deadLetters, partition: 0, offset: letters++ };
    return Promise.resolve({ position, time: Date.now(), attempt: 0 });
  };
  const [one, other] = [idleWorker(fixture, writeDeadLetter), idleWorker(fixture, writeDeadLetter)];
  await fixture.db.pool.query(
    "alter table consumer.dead_letter add constraint closed check (false) not valid",
  );
  for (const [worker, written] of [
    [one, 1n],
    [one, 1n],
    [other, 2n],
    [one, 3n],
  ] as const) {
    await worker.assigned(partition, range);
    await expect(worker.records(partition, records, signal)).rejects.toThrow("closed");
    expect(letters).toBe(written);
  }
  await fixture.db.pool.query("alter table consumer.dead_letter drop constraint closed");
  await one.assigned(partition, range);
  await one.records(partition, records, signal);
  expect((await fixture.db.pool.query("select letter_offset from consumer.dead_letter")).rows).toEqual([
    { letter_offset: "2" },
  ]);
});

test("a fenced worker takes the partition over again if Kafka still assigns it", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 5));
  await using worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(5n);
  const otherClaim = await takeOver(fixture.db, {
    group: fixture.group,
    topic: fixture.events,
    partition: 0,
    owner: "stranger",
  });
  await fixture.publish(...eventRecords(fixture, 5));
  await expect.poll(() => worker.metric('weir_persist_batches_total{outcome="fenced"}'), soon).toBe(1);
  await expect.poll(() => fixture.committed(0), soon).toBe(10n);
  expect(await fixture.rows()).toBe(10);
  expect(await worker.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(0);
  const { rows } = await fixture.db.pool.query<{ epoch: string }>("select epoch from consumer.checkpoint");
  expect(BigInt(rows[0]!.epoch)).toBeGreaterThan(otherClaim.epoch);
});

test("a running worker rereads records that the database lost in a restore or failover", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 10));
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(10n);
  // Simulate losing the last six records. Nobody took the partition over, so the epoch is unchanged.
  await fixture.db.pool.query(
    `with lost as (delete from events.event where "offset" >= 4) update consumer.checkpoint set next_offset = 4, high_water = 4`,
  );
  await fixture.publish(...eventRecords(fixture, 5));
  await expect.poll(() => fixture.checkpoint(0), soon).toBe(15n);
  expect(await fixture.rows()).toBe(15);
});

test("a crash between the transaction and the Kafka commit causes no loss and no duplicates", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 20));
  {
    // The rows are committed, but the consumer never learns of it.
    const gone = Promise.withResolvers<never>();
    gone.promise.catch(() => {});
    await using _worker = fixture.work({
      wrap: (persist) => ({
        ...persist,
        async records(...call) {
          await persist.records(...call);
          await gone.promise;
        },
      }),
    });
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(20n);
    gone.reject(new Error("gone"));
  }
  expect(await fixture.committed(0)).toBeUndefined();
  await fixture.publish(...eventRecords(fixture, 5));
  await using next = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(25n);
  expect(await fixture.rows()).toBe(25);
  expect(await next.metric('weir_persist_records_total{outcome="written"}')).toBe(5);
  expect(await next.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(0);
});

test("a batch whose COMMIT response is lost is retried and stored once", async () => {
  await using fixture = await openWorkerFixture();
  await using proxy = await createProxy(fixture.databaseUrl);
  await using worker = fixture.work({ databaseUrl: proxy.url });
  await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "assigned" }]);
  proxy.breakAt("commit", "after");
  await fixture.publish(...eventRecords(fixture, 20));
  await expect.poll(() => fixture.committed(0), soon).toBe(20n);
  expect(await fixture.rows()).toBe(20);
  expect(await worker.metric('weir_persist_batches_total{outcome="failed"}')).toBeGreaterThanOrEqual(1);
  expect(await worker.metric('weir_persist_records_total{outcome="redelivered"}')).toBeGreaterThan(0);
});
