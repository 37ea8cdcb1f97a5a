/** @module-tag kafka */
import { expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { noteLogRanges } from "#postgres/consumers/log-partitions.ts";
import { listCheckpoints, moveCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { REJECTED_LOG } from "#postgres/consumers/claims.ts";
import { transaction } from "#postgres/db/tx.ts";

import { watermarkTask } from "../../../workers/maintain/watermark.ts";
import { isOverwritten, toLastRecord } from "../../../workers/persist/last-record.ts";
import { CLIENTS, openBroker } from "../../support/kafka/broker.ts";
import { eventRecords, openWorkerFixture, type WorkerFixture } from "../../support/workers/fixture.ts";
import { patiently } from "./fixture.ts";

const raiseWatermark = ({ db, broker: { admin }, group, events: topic }: WorkerFixture) =>
  watermarkTask({ db, admin, group, topic }).run(new Date(), new AbortController().signal);

test.concurrent("a quiet partition fails once the maintenance finds another record at its last offset", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await using worker = fixture.work();
  await fixture.publish(...eventRecords(fixture, 3));
  await expect.poll(() => fixture.checkpoint(0), patiently).toBe(3n);
  // As if the worker had read that offset before a restore.
  await fixture.db.pool.query("update consumer.checkpoint set last_record_checksum = ~last_record_checksum");
  await raiseWatermark(fixture);
  expect((await fixture.db.pool.query("select from consumer.watermark")).rowCount).toBe(0);
  await expect.poll(() => worker.persist.progress, patiently).toMatchObject([{ state: "failed" }]);
});

test.concurrent("a duplicate, a dead letter, a transaction marker or a deleted record at the end is no sign of a restore", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const { broker, events } = fixture;
  await using worker = fixture.work();
  const [record] = eventRecords(fixture, 1);
  const endings = [
    [2n, () => fixture.publish(record!, record!)],
    [3n, () => fixture.publish({ ...record!, headers: [] })],
    [5n, () => broker.transactions(events, [["abort", "aborted"]])],
    [5n, () => broker.deleteRecords(events, 0, 5n)],
  ] as const;
  for (const [end, ending] of endings) {
    await ending();
    await expect.poll(() => fixture.checkpoint(0), patiently).toBe(end);
    await worker.persist.resumed!({ topic: events, partition: 0 });
    await raiseWatermark(fixture);
    expect(await listCheckpoints(fixture.db, fixture.group)).not.toMatchObject([{ logId: REJECTED_LOG }]);
  }
  expect((await fixture.db.pool.query("select from consumer.loss_period")).rowCount).toBe(0);
});

test.concurrent("a restore is noticed although the group has skipped the last offsets", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(2);
  const { db, broker, group, events: topic } = fixture;
  await fixture.publish(...eventRecords(fixture, 3, 0), ...eventRecords(fixture, 3, 1));
  await noteLogRanges(db, topic, await broker.admin.logRanges(topic));
  await broker.deleteRecords(topic, 1, 3n);
  const toLatest = { topic, partition: 0, to: 3n, logStart: 0n, topicId: undefined };
  await transaction(db, (tx) => moveCheckpoints(tx, createEventStore(db), { group, moves: [toLatest] }));
  {
    await using worker = fixture.work();
    await expect
      .poll(() => worker.persist.progress, patiently)
      .toMatchObject([{ state: "assigned" }, { state: "assigned" }]);
  }
  // A new topic stands in for the restored one, whose id would be the same.
  await broker.recreateTopic(topic, 2);
  await fixture.publish(...eventRecords(fixture, 4, 0), ...eventRecords(fixture, 4, 1));
  const checkpoints = await listCheckpoints(db, group);
  expect(await Promise.all(checkpoints.map((each) => isOverwritten(broker.admin, each)))).toEqual([
    true,
    true,
  ]);
});

test("both clients give a record the same checksum, so that switching between them is no sign of a restore", async () => {
  await using fixture = await openWorkerFixture();
  const [record] = eventRecords(fixture, 1);
  const headers = [
    ["é", null],
    ["é", ""],
    ["bytes", Buffer.from([0xff])],
  ] as const;
  await fixture.publish(record!, { ...record!, key: null, value: null, headers });
  const checksums = [];
  for (const client of CLIENTS) {
    await using broker = await openBroker(undefined, client);
    const read = (offset: bigint) => broker.admin.readAt({ topic: fixture.events, partition: 0 }, offset);
    checksums.push([toLastRecord((await read(0n))!), toLastRecord((await read(1n))!)]);
  }
  expect(checksums[0]).toEqual(checksums[1]);
});
