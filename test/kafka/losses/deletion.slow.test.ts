/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { listLossPeriods } from "#postgres/accounting/loss-periods.ts";
import { clearCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { transaction } from "#postgres/db/tx.ts";

import { watermarkTask } from "../../../workers/maintain/watermark.ts";
import { GREEN } from "../../support/cli/faults.ts";
import { readCompleteness, readStatus } from "../../support/cli/status.ts";
import { openBroker } from "../../support/kafka/broker.ts";
import { startWeir } from "../../support/weir.ts";
import {
  accepted,
  eventRecord,
  eventRecords,
  openWorkerFixture,
  type WorkerFixture,
} from "../../support/workers/fixture.ts";
import { covers, operate, patiently } from "./fixture.ts";

const NEVER = new AbortController().signal;
const HOUR_MS = 3_600_000;

const lossesOf = ({ db, events }: WorkerFixture) =>
  listLossPeriods(db, { topic: events, isLogGone: false }, NEVER);

/** Runs a worker until it has stored partition 0 up to an offset. */
async function storeUpTo(fixture: WorkerFixture, offset: bigint): Promise<void> {
  await using _worker = fixture.work();
  await vi.waitFor(async () => expect(await fixture.committed(0)).toBe(offset), patiently);
}

// Not concurrent, because the command takes over standard output.
test("records that Kafka deletes unread are reported until the loss is acknowledged", async () => {
  await using broker = await openBroker();
  await using weir = await startWeir();
  const { cli, group, publish, untilStored, losses } = operate(weir);
  const unacknowledged = async () =>
    (await losses()).filter(({ acknowledgeTime }) => acknowledgeTime === null);

  // No worker has ever run, so the partition has no checkpoint.
  const first = await publish(10);
  await broker.deleteRecords(weir.topic, 0, 6n);
  expect((await cli("audit")).stdout).toContain(
    "offsets 0 to 5 were deleted from the log before the group read them",
  );
  await weir.startWorker();
  await untilStored(first.slice(6));
  const [loss] = await losses();
  expect(loss).toMatchObject({ lostOffsets: [{ partition: 0, from: 0, to: 6, count: 6 }] });
  expect(first.slice(0, 6).filter((event) => !covers(loss!, event))).toEqual([]);
  expect((await readStatus(weir)).problems["events topic"]).toMatch(
    /lost up to 6 records before they were stored \(partition 0, offsets 0 to 5\)\..*audit --acknowledge-loss/,
  );
  expect(await cli("audit")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/\nEvents may be lost\.\n$/),
  });
  const { stderr } = await cli("where", "/test/server", first[0]!.id);
  expect(stderr).toContain("It may have been lost");
  expect(stderr).not.toContain("have been consumed");
  expect(await readCompleteness(weir)).toMatchObject({ complete: false, mayBeLost: true });
  expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });
  expect(await readCompleteness(weir)).toMatchObject({ complete: true });
  await expect.poll(() => readStatus(weir), patiently).toEqual(GREEN);

  // A reset moves past deleted records too: of a partition with a checkpoint, and of one without.
  await group("pause");
  const [second, other] = [await publish(10), await publish(3, 1)];
  await broker.deleteRecords(weir.topic, 0, 16n);
  await broker.deleteRecords(weir.topic, 1, 2n);
  expect((await readStatus(weir)).problems["events topic"]).toContain("up to 8 so far");
  const plan = await group("restart", "--to", "stored", "--dry-run");
  expect(plan).toMatch(/6 lost\n.*2 lost[^]*deleted up to 8 records that Weir had not stored/);
  expect(await unacknowledged()).toEqual([]);
  await group("restart", "--to", "stored", "--yes");
  await untilStored([...second.slice(6), other[2]!]);
  expect(weir.log().filter(({ level }) => level === "error")).toMatchObject([{ records: 6 }, { records: 2 }]);
  const [acknowledged, again] = await losses();
  expect(acknowledged).toEqual({ ...loss, acknowledgeTime: expect.any(String) });
  expect(again).toMatchObject({
    acknowledgeTime: null,
    lostOffsets: [
      { partition: 0, from: 10, to: 16, count: 6 },
      { partition: 1, from: 0, to: 2 },
    ],
  });
  expect(second.slice(0, 6).filter((event) => !covers(again!, event))).toEqual([]);
  expect(await readStatus(weir)).toMatchObject({ code: 1 });

  // With every unread record deleted, the paused group has no backlog, and has not recorded the loss either.
  await cli("audit", "--acknowledge-loss");
  await group("pause");
  await publish(1);
  await broker.deleteRecords(weir.topic, 0, 21n);
  expect(await readCompleteness(weir)).toMatchObject({ complete: false });
}, 180_000);

test.concurrent("a loss period contains the lost events, however long the group stands still", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const { db, group, events: topic, broker } = fixture;
  const raiseWatermark = () =>
    watermarkTask({ db, admin: broker.admin, group, topic }).run(new Date(), NEVER);
  const lostAt = Date.now() - HOUR_MS;
  await fixture.publish(...eventRecords(fixture, 1));
  await storeUpTo(fixture, 1n);
  await fixture.publish(
    eventRecord(fixture, accepted({}, { acceptTime: lostAt })),
    ...eventRecords(fixture, 1),
  );
  await raiseWatermark();
  await broker.deleteRecords(topic, 0, 2n);
  await raiseWatermark();
  await storeUpTo(fixture, 3n);
  const [loss] = await lossesOf(fixture);
  expect(loss!.offsets).toEqual([{ partition: 0, from: 1n, to: 2n, count: 1n }]);
  expect(Number(loss!.since) / 1_000).toSatisfy((since) => since <= lostAt && since > lostAt - HOUR_MS);
});

test.concurrent("a worker that falls behind retention reports the loss, and goes on storing", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const mayStore = Promise.withResolvers<void>();
  const isStoring = Promise.withResolvers<void>();
  await using _worker = fixture.work({
    wrap: (persist) =>
      Object.assign(Object.create(persist) as typeof persist, {
        async records(...batch: Parameters<typeof persist.records>) {
          isStoring.resolve();
          await mayStore.promise;
          await persist.records(...batch);
        },
      }),
  });
  // More than the worker fetches ahead.
  const data = { bytes: Buffer.alloc(500_000), protoType: undefined };
  for (let count = 0; count < 20; count += 1) await fixture.publish(eventRecord(fixture, accepted({ data })));
  await isStoring.promise;
  await fixture.broker.deleteRecords(fixture.events, 0, 19n);
  mayStore.resolve();
  await expect.poll(() => fixture.checkpoint(0), patiently).toBe(20n);
  const lost = BigInt(20 - (await fixture.rows()));
  expect(await lossesOf(fixture)).toMatchObject([{ offsets: [{ from: 19n - lost, to: 19n, count: lost }] }]);
}, 120_000);

test.concurrent("deleting stored records is no loss, also after the checkpoints were cleared", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const { db, group, broker } = fixture;
  await fixture.publish(...eventRecords(fixture, 4));
  await storeUpTo(fixture, 4n);
  await broker.deleteRecords(fixture.events, 0, 2n);
  await fixture.publish(...eventRecords(fixture, 1));
  await storeUpTo(fixture, 5n);

  await transaction(db, (tx) => clearCheckpoints(tx, createEventStore(db), group));
  await fixture.forgetGroup();
  // As after their retention, so that no row accounts for the offsets.
  await db.pool.query("delete from events.event");
  await broker.deleteRecords(fixture.events, 0, 5n);
  await fixture.publish(...eventRecords(fixture, 1));
  await storeUpTo(fixture, 6n);
  expect(await lossesOf(fixture)).toEqual([]);
}, 120_000);

test.concurrent("adopting a topic with expired records and a stale committed offset is no loss", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 10));
  await fixture.commit({ 0: 2 });
  await fixture.broker.deleteRecords(fixture.events, 0, 6n);
  await storeUpTo(fixture, 10n);
  expect({ stored: await fixture.rows(), losses: await lossesOf(fixture) }).toEqual({
    stored: 4,
    losses: [],
  });
});
