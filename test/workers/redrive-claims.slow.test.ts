/** @module-tag both-logs */
import { expect, test } from "vitest";

import { begin } from "../support/outbox/application.ts";
import { type WorkerFixture, openWorkerFixture } from "../support/workers/fixture.ts";
import {
  createProducer,
  letters,
  replayedIds,
  run,
  currentRedrive,
  soon,
  start,
  unreplayed,
  upTo,
} from "./redrive-fixture.ts";

/** The number of sessions waiting for a lock. */
async function waiting({ db }: WorkerFixture): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    `select count(*)::int as count from pg_stat_activity
     where datname = current_database() and wait_event_type = 'Lock'`,
  );
  return rows[0]!.count;
}

test("a worker that loses its lease while waiting for row locks publishes nothing", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3);
  await start(fixture);
  const other = await fixture.db.pool.connect();
  await other.query("begin; select from consumer.dead_letter for update");
  await using running = run(fixture);
  await expect.poll(() => waiting(fixture), soon).toBe(1);
  await fixture.db.pool.query(
    "update admin.redrive set epoch = epoch + 1, owner = 'other', lease_until = now() + interval '20 s'",
  );
  await other.query("commit");
  other.release();
  await expect.poll(() => running.lines(), soon).toContain("Stopped running a redrive");
  expect(await replayedIds(fixture)).toEqual([]);
  expect(await running.metric('weir_redrive_chunks_total{outcome="fenced"}')).toBe(1);
});

test("a worker that loses its lease while publishing still marks the dead letters, so the next one does not republish them", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3);
  const redrive = await start(fixture);
  await using producer = createProducer(fixture, fixture.events);
  await using stack = new AsyncDisposableStack();
  const lose = async (): Promise<void> => {
    await fixture.db.pool.query(
      "update admin.redrive set epoch = epoch + 1, owner = null, lease_until = null",
    );
    stack.use(run(fixture));
    await expect.poll(() => waiting(fixture), soon).toBe(1);
  };
  let lost: Promise<void> | undefined;
  await using running = run(fixture, {
    producer: {
      async publish(record, signal) {
        await (lost ??= lose());
        return producer.publish(record, signal);
      },
    },
  });
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await replayedIds(fixture)).toEqual(upTo(3));
  expect(await unreplayed(fixture)).toBe(0);
  expect(await running.metric('weir_redrive_chunks_total{outcome="fenced"}')).toBe(1);
});

test("a worker keeps its lease while a chunk takes longer, and records why a chunk failed in the database", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3);
  const redrive = await start(fixture);
  using other = await begin(fixture.db.pool);
  await other.query("select from consumer.dead_letter for update");
  await using _running = run(fixture, { leaseMs: 400 });
  await expect.poll(() => waiting(fixture), soon).toBe(1);
  const leaseUntil = async () =>
    (
      await fixture.db.pool.query<{ lease_until: Date }>("select lease_until from admin.redrive")
    ).rows[0]!.lease_until.getTime();
  const before = await leaseUntil();
  await expect.poll(leaseUntil, soon).toBeGreaterThan(before + 400);

  await fixture.db.pool.query(`select pg_cancel_backend(pid) from pg_stat_activity
    where datname = current_database() and wait_event_type = 'Lock'`);
  const current = () => currentRedrive(fixture, redrive);
  await expect.poll(async () => (await current()).error, soon).toContain("canceling statement");
  await other.query("commit");
  await expect
    .poll(current, soon)
    .toMatchObject({ state: "COMPLETED", error: undefined, counts: { REPLAYED: 3 } });
});
