/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { test } from "vitest";

import { type OutgoingRecord } from "#event-log/log.ts";
import { encodeRecord } from "#event-log/record.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { runInProcess } from "../support/cli/command.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { publish, sql } from "../support/server/poison.ts";
import { startWeir } from "../support/weir.ts";
import { holdBack } from "../support/postgres/hold-back.ts";
import { persistBatch } from "../support/persist.ts";
import {
  accepted,
  type WorkerFixture,
  eventRecords,
  openWorkerFixture,
  type Worker,
} from "../support/workers/fixture.ts";

const soon = { timeout: 30_000 };

/** Sets a partition's checkpoint, as an earlier worker would have. */
async function setCheckpoint(fixture: WorkerFixture, nextOffset: bigint, partition = 0): Promise<void> {
  const claim = await takeOver(fixture.db, {
    group: fixture.group,
    topic: fixture.events,
    partition,
    owner: "past",
  });
  await persistBatch(fixture.db, claim, { events: [], deadLetters: [], skips: [], nextOffset });
}

async function storedOffsets(fixture: WorkerFixture, partition = 0): Promise<number[]> {
  const { rows } = await fixture.db.pool.query<{ offset: string }>(
    `select "offset" from events.event where partition = $1 order by "offset"`,
    [partition],
  );
  return rows.map(({ offset }) => Number(offset));
}

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index);

test.concurrent("starts at the checkpoint, whatever Kafka has committed", async ({ expect }) => {
  await using fixture = await openWorkerFixture(2);
  await fixture.publish(...eventRecords(fixture, 10, 0), ...eventRecords(fixture, 10, 1));
  await setCheckpoint(fixture, 4n, 0);
  await setCheckpoint(fixture, 4n, 1);
  // Behind the checkpoint on one partition and ahead of it on the other.
  await fixture.commit({ 0: 2, 1: 9 });
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(10n);
  await expect.poll(() => fixture.committed(1), soon).toBe(10n);
  expect(await storedOffsets(fixture, 0)).toEqual(range(4, 10));
  expect(await storedOffsets(fixture, 1)).toEqual(range(4, 10));
});

test.concurrent("starts at the checkpoint if Kafka has no offsets for the group", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 6));
  await setCheckpoint(fixture, 4n);
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(6n);
  expect(await storedOffsets(fixture)).toEqual([4, 5]);
});

test.concurrent("starts at Kafka's committed offset without a checkpoint, and at the log start without either", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(2);
  await fixture.publish(...eventRecords(fixture, 10, 0), ...eventRecords(fixture, 10, 1));
  await fixture.commit({ 1: 7 });
  await using worker = fixture.work();
  await expect.poll(() => fixture.checkpoint(0), soon).toBe(10n);
  await expect.poll(() => fixture.checkpoint(1), soon).toBe(10n);
  expect(await storedOffsets(fixture, 0)).toEqual(range(0, 10));
  expect(await storedOffsets(fixture, 1)).toEqual(range(7, 10));
  // Records that may be in another database are reported, not skipped silently.
  expect(await worker.metric(`weir_persist_gaps_total{topic="${fixture.events}"}`)).toBe(7);
  expect(worker.log.lines.filter(([level]) => level === "error")).toHaveLength(1);
  expect(await skips(fixture)).toEqual([{ partition: 1, from: 0, to: 7, kind: "ELSEWHERE" }]);
});

test.concurrent("a restored database that has no checkpoint yet starts at the log start, whatever Kafka has committed", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  {
    await using worker = fixture.work();
    await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "assigned" }]);
  }
  // As if these had been stored after the backup was taken.
  await fixture.publish(...eventRecords(fixture, 4));
  await fixture.commit({ 0: 4 });
  await using _worker = fixture.work();
  await expect.poll(() => fixture.rows(), soon).toBe(4);
});

// Not concurrent, because the command takes over standard output.
test("after a restore from before the first assignment, the logged command stores the skipped events", async ({
  expect,
}) => {
  await using broker = await openBroker();
  const group = broker.name("persist");
  await using weir = await startWeir({ env: { WEIR_PERSIST_GROUP: group, WEIR_WORKER_ROLES: "persist" } });
  const token = await weir.token();
  const cli = (...args: string[]) => runInProcess([...args, "--url", weir.baseUrl, "--token", token]);
  const skipped = () => sql(weir, "select kind, to_offset::int as to from consumer.skip");
  const stored = () => sql(weir, "select from events.event");
  const patiently = { timeout: 60_000, interval: 100 };
  await publish(
    weir,
    range(0, 5).map(() => ({ ...encodeRecord(accepted(), weir.topic, 3), partition: 0 })),
  );
  // As if the first four had been stored after the backup was taken.
  await expect
    .poll(() => broker.admin.moveOffsets(group, weir.topic, new Map([[0, 4n]])), patiently)
    .toBe(true);
  const worker = await weir.startWorker();
  await expect.poll(stored, patiently).toHaveLength(1);
  expect(await skipped()).toEqual([{ kind: "ELSEWHERE", to: 4 }]);
  const remedy = `consumers restart ${group} --to earliest`;
  await expect.poll(() => readFileSync(worker.logFile, "utf8"), patiently).toContain(remedy);
  expect(await cli("audit"), "A recorded skip does not fail the audit.").toMatchObject({ code: 0 });

  await cli(...remedy.split(" "), "--yes");
  await expect.poll(stored, patiently).toHaveLength(5);
  expect(await skipped()).toEqual([]);
  expect(await cli("audit")).toMatchObject({ code: 0 });
}, 180_000);

test.concurrent("a checkpoint below the log start is a gap: it is counted once and logged, and reading resumes at the log start", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 10));
  await setCheckpoint(fixture, 2n);
  await fixture.broker.deleteRecords(fixture.events, 0, 6n);
  {
    await using worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(10n);
    expect(await storedOffsets(fixture)).toEqual(range(6, 10));
    expect(await gaps(fixture, worker)).toBe(4);
    const alarm = worker.log.lines.find(
      ([level, message]) => level === "error" && message.includes("left the log"),
    );
    expect(alarm?.[2]).toMatchObject({
      topic: fixture.events,
      partition: 0,
      records: 4n,
      checkpoint: 2n,
      logStart: 6n,
    });
  }
  await using later = fixture.work();
  await expect.poll(() => later.persist.progress, soon).toMatchObject([{ state: "assigned" }]);
  expect(await gaps(fixture, later)).toBe(0);
  expect(await skips(fixture)).toEqual([{ partition: 0, from: 2, to: 6, kind: "LOST" }]);
});

test.concurrent("a gap is counted even if the log is empty", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 10));
  await setCheckpoint(fixture, 2n);
  await fixture.broker.deleteRecords(fixture.events, 0, 10n);
  await using worker = fixture.work();
  await expect.poll(() => gaps(fixture, worker), soon).toBe(8);
  expect(await fixture.checkpoint(0)).toBe(10n);
});

test.concurrent("a checkpoint beyond the log end fails that partition, and the others continue", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(2);
  await fixture.publish(...eventRecords(fixture, 5, 0), ...eventRecords(fixture, 5, 1));
  await setCheckpoint(fixture, 50n, 0);
  await using worker = fixture.work();
  await expect.poll(() => fixture.committed(1), soon).toBe(5n);
  await expect
    .poll(() => worker.persist.progress, soon)
    .toContainEqual(expect.objectContaining({ partition: 0, state: "failed" }));
  expect(worker.role.unhealthyReason).toMatch(
    new RegExp(
      `^FAILED: the checkpoint of ${fixture.events}/0 in group ${fixture.group} is 50, beyond the log end offset 5`,
    ),
  );
  expect(await worker.metric(`weir_consumer_partitions{group="${fixture.group}",state="failed"}`)).toBe(1);
  await expect.poll(() => worker.role.failed, soon).toBe(true);
  expect(await fixture.checkpoint(0)).toBe(50n);

  // The log grows past the checkpoint, but resuming there would still skip records.
  await fixture.publish(...eventRecords(fixture, 60, 0), ...eventRecords(fixture, 1, 1));
  await expect.poll(() => fixture.committed(1), soon).toBe(6n);
  const tries = (): number =>
    worker.log.lines.filter(([, message]) => message.startsWith("A partition failed")).length;
  const before = tries();
  await expect.poll(tries, soon).toBeGreaterThan(before);
  expect(await storedOffsets(fixture, 0)).toEqual([]);

  // The reason includes the SQL statement that fixes it.
  await fixture.db.pool.query(
    /update consumer\.checkpoint [^;]*;/.exec(worker.role.unhealthyReason ?? "")?.[0] ?? "",
  );
  await expect.poll(() => fixture.committed(0), { ...soon, timeout: 40_000 }).toBe(65n);
  expect(await storedOffsets(fixture, 0)).toEqual(range(0, 65));
  await expect.poll(() => worker.role.unhealthyReason).toBeUndefined();
  expect(worker.role.failed).toBe(false);
}, 90_000);

test.concurrent("a recreated topic fails its partition even if the new log is longer, and after the fix it is stored and audited in full", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  const undecodable: OutgoingRecord = {
    topic: fixture.events,
    partition: 0,
    key: null,
    value: Buffer.from("no event"),
    headers: [],
    timestamp: Date.now(),
  };
  const repeated = eventRecords(fixture, 2);
  await fixture.publish(...repeated, ...eventRecords(fixture, 2), undecodable, repeated[0]!);
  {
    await using _worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(6n);
  }
  expect(await audited(fixture)).toEqual({ stored: 4n, duplicates: 1n, deadLetters: 1n, unaccounted: [] });

  // The new log reuses offsets with different outcomes, and includes an event that is already stored.
  await fixture.broker.recreateTopic(fixture.events, 1);
  const same = repeated[1]!;
  const fresh = eventRecords(fixture, 6);
  await fixture.publish(undecodable, same, ...fresh);
  await using worker = fixture.work();
  await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "failed" }]);
  expect(worker.role.unhealthyReason).toMatch(/^FAILED: .* is 6, and the topic has since been recreated\./);
  expect(worker.role.failed).toBe(true);
  expect(await fixture.checkpoint(0)).toBe(6n);
  expect(await fixture.rows()).toBe(4);

  {
    // The worker may retry at any moment.
    await using _storing = await holdBack(fixture.db, "events.event", "insert");
    await fixture.db.pool.query(
      /update consumer\.checkpoint [^;]*;/.exec(worker.role.unhealthyReason ?? "")?.[0] ?? "",
    );
    expect(await audited(fixture)).toMatchObject({ stored: 0n, unaccounted: [] });
  }
  await expect.poll(() => fixture.checkpoint(0), { ...soon, timeout: 40_000 }).toBe(8n);
  expect(await audited(fixture)).toEqual({ stored: 6n, duplicates: 1n, deadLetters: 1n, unaccounted: [] });
  expect(await fixture.rows()).toBe(10);

  // The audit finds rows missing from the new log, although the old log has rows at the same offsets.
  await fixture.db.pool.query(`delete from events.event where "offset" = 2 and stored_at > $1`, [
    await logSince(fixture),
  ]);
  await fixture.db.pool.query("delete from consumer.dead_letter");
  await fixture.db.pool.query("delete from events.duplicate");
  expect(await audited(fixture)).toMatchObject({ stored: 5n, unaccounted: [{ from: 0n, to: 3n }] });
}, 90_000);

test.concurrent("a truncated log stays rejected after a takeover, even if it has grown past the checkpoint", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 5));
  await setCheckpoint(fixture, 50n);
  {
    await using worker = fixture.work();
    await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "failed" }]);
  }
  await fixture.publish(...eventRecords(fixture, 60));
  await using next = fixture.work();
  await expect.poll(() => next.persist.progress, soon).toMatchObject([{ state: "failed" }]);
  expect(next.role.unhealthyReason).toMatch(/ is 50, and the log went backwards before it grew to 65\./);
  expect(await fixture.rows()).toBe(0);
}, 60_000);

test.concurrent("a checkpoint without a topic id adopts the first one it sees", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 5));
  await setCheckpoint(fixture, 2n);
  {
    await using _worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(5n);
  }
  await fixture.broker.recreateTopic(fixture.events, 1);
  await fixture.publish(...eventRecords(fixture, 9));
  await using worker = fixture.work();
  await expect.poll(() => worker.persist.progress, soon).toMatchObject([{ state: "failed" }]);
}, 60_000);

async function logSince(fixture: WorkerFixture): Promise<string> {
  return (await readConsumedPartitions(fixture.db, { group: fixture.group, topic: fixture.events })).get(0)!
    .logSince;
}

/** The audit result for partition 0. */
async function audited(fixture: WorkerFixture): Promise<unknown> {
  const known = (
    await readConsumedPartitions(fixture.db, { group: fixture.group, topic: fixture.events })
  ).get(0)!;
  const range = { group: fixture.group, topic: fixture.events, partition: 0, from: 0n, to: known.highWater };
  const accounts = await accountFor(
    fixture.db,
    createEventStore(fixture.db),
    { ...range, logSince: known.logSince },
    AbortSignal.timeout(60_000),
  );
  const { stored, duplicates, deadLetters, unaccountedRanges: unaccounted } = accounts;
  return { stored, duplicates, deadLetters, unaccounted };
}

/** The recorded skips, ordered by partition. */
async function skips(fixture: WorkerFixture): Promise<unknown> {
  const { rows } = await fixture.db.pool.query(
    "select partition, from_offset::int as from, to_offset::int as to, kind from consumer.skip order by 1, 2",
  );
  return rows;
}

async function gaps(fixture: WorkerFixture, worker: Worker): Promise<number> {
  return worker.metric(`weir_persist_gaps_total{topic="${fixture.events}"}`);
}
