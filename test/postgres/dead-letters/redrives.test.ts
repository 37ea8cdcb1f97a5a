import { randomUUID } from "node:crypto";

import type pg from "pg";
import { expect, test } from "vitest";

import { transaction } from "#postgres/db/tx.ts";
import {
  markReplayedStatement,
  scanStatement,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { lockUnreplayed } from "#postgres/dead-letters/locks.ts";
import {
  claimRedrive,
  controlRedrive,
  getRedrive,
  listRedrives,
  type Redrive,
  type RedriveProgress,
  releaseRedrive,
  renewRedrive,
  saveProgress,
  startRedrive,
} from "#postgres/dead-letters/redrives.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { plansOf } from "../../support/postgres/plans.ts";

const suite = useDatabase();

async function start(group: string = randomUUID()): Promise<Redrive> {
  const request = {
    id: randomUUID(),
    group,
    filter: "",
    reason: undefined,
    maxPerSecond: 5,
    startedBy: "alice",
  };
  const { begun } = await startRedrive(suite.db, request);
  if (begun === undefined) throw new Error("The group already has an open redrive.");
  return begun;
}

function claim({ group }: Redrive, owner: string, leaseMs = 60_000): Promise<Redrive | undefined> {
  return claimRedrive(suite.db, { group, owner, leaseMs });
}

async function reload({ group, id }: Redrive): Promise<Redrive | undefined> {
  return getRedrive(suite.db, group, id);
}

/** Inserts one dead letter and returns the progress that a worker would save after replaying it. */
async function replayed({ group }: Redrive): Promise<RedriveProgress> {
  await suite.db.pool.query(
    `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
     values (now(), now(), 7, 3, 0, $1, 'events', 'dlq', 'MALFORMED', '')`,
    [group],
  );
  const deadLetter = { topic: "events", partition: 3, offset: 7n };
  return {
    replayed: [
      {
        deadLetter: { group, ...deadLetter },
        attempt: 1,
        position: { topic: "events", partition: 0, offset: 70n },
      },
    ],
    counts: { REPLAYED: 1 },
    cursor: { time: 1_700_000_000_123_456n, ...deadLetter },
    isLast: false,
    failure: undefined,
    leaseMs: 60_000,
  };
}

async function replaysOf({ group }: Redrive): Promise<number | undefined> {
  const { rows } = await suite.db.pool.query<{ replays: number }>(
    "select replays from consumer.dead_letter where group_id = $1",
    [group],
  );
  return rows[0]?.replays;
}

test("a leased redrive can be claimed again by its owner, but by others only after expiry or release", async () => {
  const redrive = await start();
  expect(await claim(redrive, "one")).toMatchObject({ id: redrive.id, epoch: 1n, owner: "one" });
  expect(await claim(redrive, "other")).toBeUndefined();
  expect(await claim(redrive, "one")).toMatchObject({ epoch: 2n });
  await suite.db.pool.query("update admin.redrive set lease_until = now() - interval '1 s' where id = $1", [
    redrive.id,
  ]);
  expect(await claim(redrive, "other")).toMatchObject({ epoch: 3n, owner: "other" });
  await releaseRedrive(suite.db, (await reload(redrive))!);
  expect(await claim(redrive, "one")).toMatchObject({ epoch: 4n });
});

test("a redrive can be claimed if its lease is too far ahead because the clock went back", async () => {
  const redrive = await start();
  await claim(redrive, "one");
  await suite.db.pool.query(
    "update admin.redrive set lease_until = lease_until + interval '1 hour' where id = $1",
    [redrive.id],
  );
  expect(await claim(redrive, "other")).toMatchObject({ epoch: 2n, owner: "other" });
  expect(await claim(redrive, "one")).toBeUndefined();
});

test("a fenced worker marks the dead letters that it published, but cannot change the progress or the lease", async () => {
  const redrive = await start();
  const stale = (await claim(redrive, "one"))!;
  const progress = await replayed(redrive);
  const current = (await claim(redrive, "one"))!;
  const before = await reload(redrive);
  expect(await saveProgress(suite.db, stale, progress)).toBe("fenced");
  expect(await renewRedrive(suite.db, stale, 1)).toBe("fenced");
  await releaseRedrive(suite.db, stale);
  expect(await reload(redrive)).toEqual(before);
  expect(await replaysOf(redrive)).toBe(1);

  expect(await saveProgress(suite.db, current, progress)).toBe("RUNNING");
  expect(await reload(redrive)).toMatchObject({ counts: { REPLAYED: 1 }, cursor: progress.cursor });
  expect(await replaysOf(redrive)).toBe(2);
});

test("a published chunk counts after a cancellation, and does not change the end time", async () => {
  const redrive = await start();
  const claimed = (await claim(redrive, "one"))!;
  const cancelled = await controlRedrive(suite.db, redrive.group, redrive.id, "CANCELLED");
  const progress = await replayed(redrive);
  expect(await saveProgress(suite.db, claimed, { ...progress, isLast: true })).toBe("CANCELLED");
  expect(await reload(redrive)).toMatchObject({ counts: { REPLAYED: 1 }, endedAt: cancelled!.endedAt });
  expect(await claim(redrive, "one")).toBeUndefined();
});

test("after a failure no worker can claim a redrive until it is resumed or the backoff ends", async () => {
  const redrive = await start();
  const claimed = (await claim(redrive, "one"))!;
  const progress = {
    ...(await replayed(redrive)),
    replayed: [],
    failure: { error: "unavailable", waitMs: 60_000 },
  };
  await saveProgress(suite.db, claimed, progress);
  expect(await reload(redrive)).toMatchObject({
    error: "unavailable",
    failures: 1,
    owner: undefined,
    state: "RUNNING",
  });
  expect(await claim(redrive, "one")).toBeUndefined();
  await controlRedrive(suite.db, redrive.group, redrive.id, "PAUSED");
  await controlRedrive(suite.db, redrive.group, redrive.id, "RUNNING");
  const again = (await claim(redrive, "other"))!;
  expect(again).toMatchObject({ failures: 0 });
  await saveProgress(suite.db, again, { ...progress, isLast: true, failure: undefined });
  expect(await reload(redrive)).toMatchObject({ state: "COMPLETED", error: undefined });
});

test("a paused redrive cannot be claimed", async () => {
  const redrive = await start();
  await controlRedrive(suite.db, redrive.group, redrive.id, "PAUSED");
  expect(await claim(redrive, "one")).toBeUndefined();
});

test("a group's redrives are paged newest first, even if their start times are equal", async () => {
  const group = randomUUID();
  for (let index = 0; index < 4; index += 1)
    await controlRedrive(suite.db, group, (await start(group)).id, "CANCELLED");
  await suite.db.pool.query("update admin.redrive set started_at = '2026-01-01' where group_id = $1", [
    group,
  ]);
  await start(group);
  await start();
  const all = await listRedrives(suite.db, { group, after: undefined, limit: 10 });
  expect(all).toHaveLength(5);
  const paged: string[] = [];
  for (let last: Redrive | undefined; ;) {
    const after = last && { time: last.startedAt, id: last.id };
    const [next] = await listRedrives(suite.db, { group, after, limit: 1 });
    if (next === undefined) break;
    paged.push(next.id);
    last = next;
  }
  expect(paged).toEqual(all.map(({ id }) => id));
  expect(all[0]!.startedAt).toBeGreaterThan(all[1]!.startedAt);
});

test("resuming a redrive during its backoff lets it be retried at once", async () => {
  const redrive = (await claim(await start(), "one"))!;
  const progress = await replayed(redrive);
  const failure = { error: "Kafka is unavailable", waitMs: 60_000 };
  await saveProgress(suite.db, redrive, { ...progress, failure });
  expect(await claim(redrive, "one")).toBeUndefined();
  expect(await controlRedrive(suite.db, redrive.group, redrive.id, "RUNNING")).toMatchObject({ failures: 0 });
  const claimed = await claim(redrive, "other");
  expect(claimed).toMatchObject({ owner: "other" });
  // Resuming again does not take the lease from its owner.
  await controlRedrive(suite.db, redrive.group, redrive.id, "RUNNING");
  expect(await claim(redrive, "one")).toBeUndefined();
});

test("a chunk reads only its own rows, although every dead letter was erased when the table was analysed", async () => {
  const { db } = suite;
  const insert = (from: number, to: number, erasedAt: string): string => `
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason,
      detail, erased_at, resolved_at)
    select now() - n * interval '1 ms', now(), n, 0, 0, 'stale', 'events', 'dlq', 'MALFORMED', '', ${erasedAt}, ${erasedAt}
    from generate_series(${from}, ${to}) as n`;
  await db.pool
    .query(`alter table consumer.dead_letter set (autovacuum_enabled = off); truncate consumer.dead_letter;
    ${insert(1, 100, "now()")}; analyze consumer.dead_letter; ${insert(101, 10_000, "null")}`);
  const chunk = 50;
  const selection = {
    group: "stale",
    letterTopic: undefined,
    order: "oldest",
    reason: undefined,
    filter: undefined,
    now: 0,
    unresolved: true,
    after: undefined,
    limit: chunk,
    until: Infinity,
  } as const;
  const { deadLetters } = await selectDeadLetters(db, selection);
  const locking: pg.QueryConfig[] = [];
  const locked = await transaction(db, (tx) => {
    const query = (statement: pg.QueryConfig) => (locking.push(statement), tx.query(statement));
    return lockUnreplayed({ ...tx, query } as typeof tx, deadLetters);
  });
  expect(locked.size).toBe(chunk);
  const marks = deadLetters.map((deadLetter) => ({ deadLetter, attempt: 1, position: deadLetter }));
  const statements = {
    select: scanStatement(selection, chunk),
    lock: locking.at(-1)!,
    mark: markReplayedStatement(marks, { principal: "alice", cause: "test" }),
  };
  for (const [name, statement] of Object.entries(statements)) {
    const rows = (await plansOf(db, [statement]))
      .filter((node) => node["Relation Name"] === "dead_letter")
      .map((node) => (node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0)) * node["Actual Loops"])
      .reduce((sum, each) => sum + each);
    expect.soft(rows, name).toBeLessThanOrEqual(2 * chunk);
  }

  // After a single row, every index that begins with the group looks as selective as the primary key.
  await db.pool.query(`truncate consumer.dead_letter;
    ${insert(1, 1, "now()")}; analyze consumer.dead_letter; ${insert(101, 10_000, "null")}`);
  const scans = (await plansOf(db, [statements.lock])).filter(
    (node) => node["Relation Name"] === "dead_letter",
  );
  expect(scans).toMatchObject([
    { "Index Name": "dead_letter_pkey", "Actual Rows": 1, "Actual Loops": chunk },
  ]);
});
