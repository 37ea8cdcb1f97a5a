/** @module-tag both-logs */
import { test } from "vitest";

import { controlRedrive, startRedrive } from "#postgres/dead-letters/redrives.ts";

import { openWorkerFixture } from "../support/workers/fixture.ts";
import {
  createProducer,
  idOf,
  letters,
  redriveRequest,
  replayedIds,
  run,
  currentRedrive,
  soon,
  start,
  unreplayed,
  upTo,
} from "./redrive-fixture.ts";

test.concurrent("replays and marks every dead letter once and in order, except those created after it started", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 1_200);
  const insert = (offset: number, attempt: number, topic: string) =>
    fixture.db.pool.query(
      `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
       values (now(), now(), $1, 0, $2, $3, $4, $5, 'MALFORMED', '')`,
      [offset, attempt, fixture.group, topic, fixture.deadLetters],
    );
  await insert(9_001, 3, fixture.events);
  await insert(9_002, 0, "other");
  const redrive = await start(fixture);
  await insert(9_000, 0, fixture.events);
  await using running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  const done = await currentRedrive(fixture, redrive);
  expect(done.counts).toEqual({ REPLAYED: 1_200, BUDGET_EXHAUSTED: 1, FOREIGN_TOPIC: 1 });
  expect(done.error).toBeUndefined();
  expect(done.endedAt).toBeGreaterThan(done.startedAt);
  expect(await replayedIds(fixture)).toEqual(upTo(1_200));
  expect(await unreplayed(fixture)).toBe(3);
  await expect.poll(() => running.metric('weir_redrive_letters_total{outcome="replayed"}'), soon).toBe(1_200);
});

test.concurrent("starts a new redrive without waiting for the next poll", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 1);
  // On a busy machine, connecting can exceed the second that a lease's renewal gets, and the retry would wait for the poll.
  await expect.poll(() => fixture.db.probes.query("select"), soon).toBeDefined();
  await using _running = run(fixture, { pollMs: 3_600_000 });
  // The first may be found by the poll at the start, and the second by the one after LISTEN.
  for (let count = 0; count < 3; count++) {
    const redrive = await start(fixture);
    await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  }
});

test.concurrent("uses PostgreSQL's clock, not the workers', to decide which dead letters existed at its start", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 4);
  await fixture.db.pool.query(
    `update consumer.dead_letter set time = now() + interval '1 hour' where "offset" = 3`,
  );
  const redrive = await start(fixture);
  // Simulate a dead letter written just now by a worker whose clock is behind.
  await fixture.db.pool.query(
    `update consumer.dead_letter set time = time - interval '1 hour', recorded_at = now() where "offset" = 0`,
  );
  await using _running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await replayedIds(fixture)).toEqual([1, 2, 3]);
});

test.concurrent("replays only dead letters with the given reason", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 10);
  await fixture.db.pool.query(`update consumer.dead_letter set reason = 'MALFORMED' where "offset" % 2 = 0`);
  const redrive = await start(fixture, { reason: "MALFORMED" });
  await using _running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await replayedIds(fixture)).toEqual([0, 2, 4, 6, 8]);
});

test.concurrent("replays only dead letters that match its stored filter, with `now` as its start time", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 10);
  await fixture.db.pool.query(
    `update consumer.dead_letter set time = now() - interval '2 hours' where "offset" % 2 = 0`,
  );
  const redrive = await start(fixture, { filter: "offset >= 4 AND time < now-1h OR offset = 0" });
  // Simulate a redrive that waited 90 minutes for a worker.
  await fixture.db.pool.query(
    "update admin.redrive set snapshot_time = snapshot_time - interval '90 minutes'",
  );
  await fixture.db.pool.query(
    "update consumer.dead_letter set recorded_at = recorded_at - interval '90 minutes'",
  );
  await fixture.db.pool.query(
    `update consumer.dead_letter set time = time - interval '1 hour' where "offset" in (6, 8)`,
  );
  await using _running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await replayedIds(fixture)).toEqual([6, 8]);
});

test.concurrent("completes even if the dead-letter topic now has fewer partitions", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 4);
  await fixture.db.pool.query(`update consumer.dead_letter set letter_partition = 5 where "offset" % 2 = 0`);
  const redrive = await start(fixture);
  await using _running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect((await currentRedrive(fixture, redrive)).counts).toEqual({ REPLAYED: 2, UNDECODABLE: 2 });
});

test.concurrent("allows one open redrive per group, and returns its id to a second attempt", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const first = await start(fixture);
  expect(await startRedrive(fixture.db, redriveRequest(fixture))).toEqual({
    begun: undefined,
    open: first.id,
  });
  expect((await startRedrive(fixture.db, redriveRequest(fixture, { group: "another" }))).begun).toBeDefined();
  await controlRedrive(fixture.db, fixture.group, first.id, "CANCELLED");
  await start(fixture);
});

test.concurrent("respects its rate limit", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 150);
  const redrive = await start(fixture, { maxPerSecond: 50 });
  await using _running = run(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  const { startedAt, endedAt } = await currentRedrive(fixture, redrive);
  // The third chunk of 50 is due two seconds after the first.
  expect(Number(endedAt! - startedAt) / 1e6).toBeGreaterThan(1.9);
  expect(await unreplayed(fixture)).toBe(0);
});

test.concurrent("pausing, resuming and cancelling take effect within one chunk", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 200);
  const redrive = await start(fixture, { maxPerSecond: 10 });
  await using _running = run(fixture);
  const replayed = async (): Promise<number> => (await currentRedrive(fixture, redrive)).counts.REPLAYED ?? 0;
  await expect.poll(replayed, soon).toBeGreaterThan(0);
  const before = await controlRedrive(fixture.db, fixture.group, redrive.id, "PAUSED");
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).owner, soon).toBeUndefined();
  const paused = await replayed();
  expect(paused - before!.counts.REPLAYED!).toBeLessThanOrEqual(10);
  expect((await replayedIds(fixture)).length).toBe(paused);
  await controlRedrive(fixture.db, fixture.group, redrive.id, "RUNNING");
  await expect.poll(replayed, soon).toBeGreaterThan(paused);
  const cancelled = await controlRedrive(fixture.db, fixture.group, redrive.id, "CANCELLED");
  // A new redrive can only complete once the worker has stopped running the old one.
  const next = await start(fixture);
  await expect.poll(async () => (await currentRedrive(fixture, next)).state, soon).toBe("COMPLETED");
  const end = await currentRedrive(fixture, redrive);
  expect(end.state).toBe("CANCELLED");
  expect(end.endedAt).toBe(cancelled!.endedAt);
  expect((end.counts.REPLAYED ?? 0) - cancelled!.counts.REPLAYED!).toBeLessThanOrEqual(10);
  expect((await controlRedrive(fixture.db, fixture.group, redrive.id, "RUNNING"))!.state).toBe("CANCELLED");
  expect(new Set(await replayedIds(fixture))).toEqual(new Set(upTo(200)));
});

test.concurrent("stops after the current chunk when paused or cancelled, even at full speed", async ({
  expect,
}) => {
  for (const to of ["PAUSED", "CANCELLED"] as const) {
    await using fixture = await openWorkerFixture();
    await letters(fixture, 1_300);
    const redrive = await start(fixture);
    await using producer = createProducer(fixture, fixture.events);
    let published = 0;
    const publish: typeof producer.publish = async (record, signal) => {
      published += 1;
      if (published === 10) await controlRedrive(fixture.db, fixture.group, redrive.id, to);
      return producer.publish(record, signal);
    };
    await using running = run(fixture, { producer: { publish } });
    await expect.poll(() => running.lines(), soon).toContain("Stopped running a redrive");
    const { state, counts, owner, cursor } = await currentRedrive(fixture, redrive);
    expect({ state, counts, published }).toEqual({
      state: to,
      counts: { REPLAYED: 1_000 },
      published: 1_000,
    });
    expect(cursor?.offset).toBe(999n);
    expect(owner === undefined).toBe(to === "PAUSED");
  }
});

test.concurrent("only one of two workers runs it, and a worker that loses its lease stops", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 300);
  const redrive = await start(fixture, { maxPerSecond: 50 });
  await using one = run(fixture);
  await using other = run(fixture);
  await expect
    .poll(async () => (await currentRedrive(fixture, redrive)).counts.REPLAYED ?? 0, soon)
    .toBeGreaterThan(0);
  expect((await currentRedrive(fixture, redrive)).epoch).toBe(1n);
  await fixture.db.pool.query("update admin.redrive set epoch = epoch + 1, owner = 'x', lease_until = null");
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  const fenced = 'weir_redrive_chunks_total{outcome="fenced"}';
  expect((await one.metric(fenced)) + (await other.metric(fenced))).toBe(1);
  const ids = await replayedIds(fixture);
  expect(new Set(ids)).toEqual(new Set(upTo(300)));
  expect(ids.length).toBeLessThanOrEqual(350);
});

test.concurrent("waits while the log accepts nothing, reports the dead letter and the reason, and resumes without a gap", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 40);
  const redrive = await start(fixture, { maxPerSecond: 10 });
  let isUnavailable = true;
  await using producer = createProducer(fixture, fixture.events);
  await using _running = run(fixture, {
    producer: {
      // From the middle of the second chunk, publish to a topic that does not exist.
      publish: (record, signal) =>
        producer.publish(
          isUnavailable && idOf(record) === "15" ? { ...record, topic: "not-there" } : record,
          signal,
        ),
    },
  });
  await expect
    .poll(async () => (await currentRedrive(fixture, redrive)).error, soon)
    .toMatch(
      /^The event log did not accept the record of deadLetters\/.*5: this producer is not configured for topic not-there$/,
    );
  const { state, cursor, failures } = await currentRedrive(fixture, redrive);
  expect(state).toBe("RUNNING");
  expect(failures).toBeGreaterThan(0);
  expect(cursor!.offset).toBe(9n);
  isUnavailable = false;
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await currentRedrive(fixture, redrive)).toMatchObject({
    error: undefined,
    counts: { REPLAYED: 40 },
  });
  expect(new Set(await replayedIds(fixture))).toEqual(new Set(upTo(40)));
});
