import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import {
  type CheckpointMove,
  clearCheckpoints,
  listCheckpoints,
  moveCheckpoints,
} from "#postgres/consumers/checkpoints.ts";
import { type Claim, OtherGroupError, REJECTED_LOG, setLogId, takeOver } from "#postgres/consumers/claims.ts";
import { type Batch, skipRange } from "#postgres/persist/commit.ts";
import { accountFor, type OffsetAccounting, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { createBatchWriter } from "#postgres/persist/batch-writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { persistBatch } from "../../support/persist.ts";

const suite = useDatabase();
const LOG = { logStart: 0n, topicId: "log" };

async function join(of: Partial<Pick<Claim, "group" | "topic">> = {}, owner = "a"): Promise<Claim> {
  const { group = `g-${randomUUID()}`, topic = `events-${randomUUID()}` } = of;
  const claim = await takeOver(suite.db, { group, topic, partition: 0, owner });
  return (await setLogId(suite.db, claim, claim.logId ?? "log"))!;
}

const eventsOf = (claim: Claim, from: number, to: number): Batch["events"] =>
  Array.from({ length: to - from }, (_, index) =>
    sketchEvent({
      offset: BigInt(from + index),
      topic: claim.topic,
      id: `${claim.topic} ${String(from + index)}`,
      time: "2026-12-01T00:00:00Z",
    }),
  );
const store = (claim: Claim, from: number, to: number) =>
  persistBatch(suite.db, claim, {
    events: eventsOf(claim, from, to),
    deadLetters: [],
    skips: [],
    nextOffset: BigInt(to),
  });

const restart = ({ group, topic }: Claim, to: bigint, log: Partial<CheckpointMove> = {}): Promise<bigint> =>
  transaction(suite.db, (tx) =>
    moveCheckpoints(tx, createEventStore(suite.db), {
      group,
      moves: [{ topic, partition: 0, to, ...LOG, ...log }],
    }),
  );
const clear = ({ group }: Claim) =>
  transaction(suite.db, (tx) => clearCheckpoints(tx, createEventStore(suite.db), group));

/** Accounts for everything below the high-water mark, and asserts that nothing is unaccounted or contradicted. */
async function audit({ group, topic }: Claim, from = 0n): Promise<Partial<OffsetAccounting>> {
  const passed = (await readConsumedPartitions(suite.db, { group, topic })).get(0)!;
  const range = { group, topic, partition: 0, from, to: passed.highWater, logSince: passed.logSince };
  const accounts = await accountFor(suite.db, createEventStore(suite.db), range, AbortSignal.timeout(60_000));
  expect(accounts).toMatchObject({ unaccountedRanges: [], contradictedRanges: [] });
  return { stored: accounts.stored, skipped: accounts.skipped };
}

const skips = async ({ topic }: Claim): Promise<unknown[]> =>
  (
    await suite.db.pool.query(
      `select kind, from_offset::int as from, to_offset::int as to from consumer.skip where topic = $1 order by from_offset`,
      [topic],
    )
  ).rows;

test("a forward jump is recorded as a skip, which shrinks as its offsets are read after a rewind", async () => {
  const before = await join();
  await store(before, 0, 10);
  expect(await restart(before, 100n)).toBe(2n);
  expect(await audit(before)).toEqual({ stored: 10n, skipped: 90n });

  expect(await restart(before, 5n)).toBe(3n);
  expect(await audit(before)).toEqual({ stored: 10n, skipped: 90n });
  const claim = await join(before);
  expect(claim).toMatchObject({ generation: 3n, nextOffset: 5n, highWater: 100n });
  // Read from the stored range into the skip, then across a gap in the log, then past the skip's end.
  expect(await store(claim, 5, 20)).toMatchObject({ written: 10, redelivered: 5 });
  expect(await audit(claim)).toEqual({ stored: 20n, skipped: 80n });
  expect(await skips(claim)).toEqual([{ kind: "RESTART", from: 20, to: 100 }]);
  await persistBatch(suite.db, claim, {
    events: eventsOf(claim, 25, 30),
    deadLetters: [],
    skips: [{ from: 20n, to: 25n, kind: "NO_RECORD" }],
    nextOffset: 30n,
  });
  expect(await skips(claim)).toEqual([
    { kind: "NO_RECORD", from: 20, to: 25 },
    { kind: "RESTART", from: 30, to: 100 },
  ]);
  await store(claim, 30, 110);
  expect(await audit(claim)).toEqual({ stored: 105n, skipped: 5n });
});

test("reading the middle of a skip keeps both of its ends", async () => {
  const previous = await join();
  await restart(previous, 100n);
  await restart(previous, 40n);
  const claim = await join(previous);
  await store(claim, 40, 60);
  // A retry, as after an unknown commit.
  await store(claim, 40, 60);
  expect(await audit(claim)).toEqual({ stored: 20n, skipped: 80n });
  expect(await skips(claim)).toEqual([
    { kind: "RESTART", from: 0, to: 40 },
    { kind: "RESTART", from: 60, to: 100 },
  ]);
});

test("a restart fences the owner of every partition, even one that does not move", async () => {
  const claim = await join();
  const other = await takeOver(suite.db, { ...claim, partition: 1, owner: "a" });
  await store(claim, 0, 3);
  await restart(claim, 3n);
  expect(await store(claim, 3, 4)).toEqual({ outcome: "fenced" });
  expect(await store(other, 0, 1)).toEqual({ outcome: "fenced" });
  expect(await listCheckpoints(suite.db, claim.group)).toMatchObject([
    { partition: 0, generation: 2n, nextOffset: 3n, highWater: 3n },
    { partition: 1, generation: 2n, nextOffset: undefined },
  ]);
});

test("a partition that was never read can be moved to any offset", async () => {
  const { group, topic } = await join();
  const moves = [4, 5].map((partition) => ({ topic, partition, to: 50n, logStart: 20n, topicId: "log" }));
  await transaction(suite.db, (tx) => moveCheckpoints(tx, createEventStore(suite.db), { group, moves }));
  const found = await listCheckpoints(suite.db, group);
  expect(found.slice(1)).toMatchObject([
    { partition: 4, nextOffset: 50n, highWater: 50n, generation: 2n, logId: "log" },
    { partition: 5, nextOffset: 50n, highWater: 50n, generation: 2n, logId: "log" },
  ]);
});

test("offsets that Kafka deleted before a restart jumped over them are recorded as LOST", async () => {
  const claim = await join();
  await store(claim, 0, 10);
  await restart(claim, 50n, { logStart: 30n });
  expect(await skips(claim)).toEqual([
    { kind: "LOST", from: 10, to: 30 },
    { kind: "RESTART", from: 30, to: 50 },
  ]);
});

test.each([
  ["recreated", "log", "another"],
  ["rejected", REJECTED_LOG, "log"],
])(
  "a restart accepts a log that was %s, and counts nothing from the previous log",
  async (_, known, topicId) => {
    const claim = await join();
    await store(claim, 0, 100);
    await setLogId(suite.db, claim, known);
    await restart(claim, 10n, { topicId });
    const next = await takeOver(suite.db, { ...claim, owner: "b" });
    expect(next).toMatchObject({ nextOffset: 10n, highWater: 10n, logId: topicId });
    expect(await audit(next)).toEqual({ stored: 0n, skipped: 10n });
  },
);

test("another group can take over a topic once its checkpoints are cleared", async () => {
  const claim = await join();
  await store(claim, 0, 30);
  const other = { ...claim, group: `${claim.group}-other` };
  await expect(takeOver(suite.db, other)).rejects.toThrow(OtherGroupError);
  await clear(claim);
  expect(await takeOver(suite.db, other)).toMatchObject({ nextOffset: undefined });
  await expect(takeOver(suite.db, claim)).rejects.toThrow(OtherGroupError);
});

test("another group's restart can take over cleared checkpoints, including that of an empty partition", async () => {
  const claim = await join();
  const empty = await takeOver(suite.db, { ...claim, partition: 1, owner: "a" });
  await store(claim, 0, 30);
  const group = `${claim.group}-other`;
  const moves = [claim, empty].map(({ topic, partition }) => ({ topic, partition, to: 30n, ...LOG }));
  const move = () =>
    transaction(suite.db, (tx) => moveCheckpoints(tx, createEventStore(suite.db), { group, moves }));
  const rejection = await move().catch((error: unknown) => error);
  expect(rejection).toBeInstanceOf(OtherGroupError);
  expect((rejection as Error).message).toContain(`The consumer group ${claim.group} stores ${claim.topic}`);
  expect(await listCheckpoints(suite.db, claim.group)).toHaveLength(2);
  await clear(claim);
  await move();
  expect(await listCheckpoints(suite.db, claim.group)).toEqual([]);
  expect(await listCheckpoints(suite.db, group)).toMatchObject([{ nextOffset: 30n }, { nextOffset: 30n }]);
});

test.each(["worker", "restart"])(
  "another group's %s counts nothing from before the topic was recreated",
  async (first) => {
    const previous = await join();
    await store(previous, 0, 30);
    await restart(previous, 0n, { topicId: "another" });
    await clear(previous);
    const other = { ...previous, group: `${previous.group}-other` };
    if (first === "restart") await restart(other, 0n, { topicId: undefined });
    // The first attempt discovers that the checkpoint was cleared.
    else await takeOver(suite.db, other).catch(() => {});
    const claim = await takeOver(suite.db, other);
    expect(claim.logId).toBe("another");
    expect(
      await skipRange(suite.db, createEventStore(suite.db), claim, { from: 0n, to: 10n, kind: "ELSEWHERE" }),
    ).toBe(10n);
    expect(await audit(claim)).toEqual({ stored: 0n, skipped: 10n });
    // The rollups' log segment moves to the new group too.
    const segments = await suite.db.pool.query(
      "select group_id from events.rollup_era where topic = $1 and end_offset is null",
      [claim.topic],
    );
    expect(segments.rows).toEqual([{ group_id: claim.group }]);
  },
);

test("clearing checkpoints removes their offsets and fences their owners", async () => {
  const claim = await join();
  await store(claim, 0, 30);
  expect(await clear(claim)).toMatchObject([{ partition: 0, nextOffset: 30n }]);
  expect(await clear(claim)).toEqual([]);
  expect(await store(claim, 30, 31)).toEqual({ outcome: "fenced" });
  expect(await takeOver(suite.db, { ...claim, owner: "b" })).toMatchObject({
    nextOffset: undefined,
    highWater: undefined,
  });
});

test.each([
  ["a restart", 0n, 0],
  ["Kafka's committed offset", undefined, 40],
])("after checkpoints are cleared, reading from %s shrinks an earlier skip", async (_, to, from) => {
  const previous = await join();
  await store(previous, 0, 40);
  await restart(previous, 100n);
  await clear(previous);
  if (to !== undefined) await restart(previous, to);
  const claim = await join(previous);
  const batch = { events: eventsOf(claim, from, 60), deadLetters: [], skips: [], nextOffset: 60n };
  // Use the batch writer, as workers do: a small batch of new records may share a transaction.
  await createBatchWriter(suite.db, createEventStore(suite.db)).commit(claim, batch);
  expect(await audit(claim)).toEqual({ stored: 60n, skipped: 0n });
  expect(await skips(claim)).toEqual([{ kind: "RESTART", from: 60, to: 100 }]);
});

test("skipping without a checkpoint records only the offsets that are not accounted for", async () => {
  const previous = await join();
  await store(previous, 0, 10);
  await restart(previous, 20n);
  await store(await join(previous), 20, 30);
  await clear(previous);
  const claim = await join(previous);
  // Kafka's committed offset is 25,040: everything from 30 on was stored in another database.
  expect(
    await skipRange(suite.db, createEventStore(suite.db), claim, {
      from: 0n,
      to: 25_040n,
      kind: "ELSEWHERE",
    }),
  ).toBe(25_010n);
  expect(await skips(claim)).toEqual([
    { kind: "RESTART", from: 10, to: 20 },
    { kind: "ELSEWHERE", from: 30, to: 25_040 },
  ]);
  expect(await audit(claim)).toEqual({ stored: 20n, skipped: 25_020n });
  await takeOver(suite.db, { ...claim, owner: "b" });
  expect(
    await skipRange(suite.db, createEventStore(suite.db), claim, { from: 0n, to: 9n, kind: "LOST" }),
  ).toBeUndefined();
});
