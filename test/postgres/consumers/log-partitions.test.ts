import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import {
  acceptLeader,
  listSeenPartitions,
  noteLogRanges,
  recordTruncation,
} from "#postgres/consumers/log-partitions.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

/** A partition whose leader of epoch 5 has reported an end of 10. */
async function seenPartition() {
  const { db } = suite;
  const where = { topic: `events-${randomUUID()}`, partition: 0 };
  const note = (end: bigint, leaderEpoch?: number, topicId = "first") =>
    noteLogRanges(db, where.topic, [[0, { start: 0n, end, topicId, leaderEpoch }]]);
  const read = async () => (await listSeenPartitions(db, where.topic)).get(0)!;
  await note(10n, 5);
  return { db, where, note, read };
}

test.each([
  ["the same leader raises both ends", 5, { end: 12n, leader: { epoch: 5, end: 12n } }],
  ["a later leader leaves the unchecked leader's end alone", 6, { end: 12n, leader: { epoch: 5, end: 10n } }],
  ["a client without epochs leaves it alone too", undefined, { end: 12n, leader: { epoch: 5, end: 10n } }],
  ["an earlier leader changes nothing", 4, { end: 10n, leader: { epoch: 5, end: 10n } }],
])("a higher end from %s", async (_, epoch, expected) => {
  const { note, read } = await seenPartition();
  await note(12n, epoch);
  expect(await read()).toMatchObject(expected);
});

test("an epoch is known to have records from the first end that its leader has raised", async () => {
  const { note, read } = await seenPartition();
  await note(11n, 6);
  await note(12n);
  expect(await read()).toMatchObject({ written: undefined });
  await note(13n, 5);
  await note(14n, 5);
  expect(await read()).toMatchObject({ written: { epoch: 5, from: 10n } });
  await note(20n, 5, "second");
  expect(await read()).toMatchObject({ written: undefined });
});

test("a recreated topic starts with its own epochs", async () => {
  const { note, read } = await seenPartition();
  await note(20n, 0, "second");
  expect(await read()).toMatchObject({ logId: "second", end: 20n, leader: undefined });
  await note(20n, 0, "second");
  expect(await read()).toMatchObject({ leader: { epoch: 0, end: 20n } });
});

test("a lowered end clears the leader, so that its loss is not recorded again", async () => {
  const { db, where, read } = await seenPartition();
  const seen = await read();
  await db.pool.query("update consumer.log_partition set end_offset = 4 where topic = $1", [where.topic]);
  expect(await read()).toMatchObject({ end: 4n, leader: undefined });
  const report = { ...where, seen, end: 4n, leaderEpoch: 6 };
  expect(await recordTruncation(db, report, 4n, { from: 4n, to: 10n })).toBe(0n);
});

test("a new leader is accepted only if it was checked against all that was seen of the previous one", async () => {
  const { db, where, note, read } = await seenPartition();
  const report = { ...where, seen: await read(), end: 15n, leaderEpoch: 6 };
  await note(12n, 5);
  await acceptLeader(db, report);
  expect(await read()).toMatchObject({ leader: { epoch: 5, end: 12n } });
  await acceptLeader(db, { ...report, seen: await read() });
  expect(await read()).toMatchObject({ end: 15n, leader: { epoch: 6, end: 15n } });
});
