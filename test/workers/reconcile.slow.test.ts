/** @module-tag kafka */
import { expect, test } from "vitest";

import { encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { type LogPosition } from "#core/event.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { type Admin, type OutgoingRecord } from "#event-log/log.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createReconcile, type Reconcile } from "../../workers/dead-letters/reconcile.ts";
import { createDeadLetters } from "../support/dead-letters.ts";
import { kafkaClient } from "../support/kafka-client.ts";
import { accepted, type WorkerFixture, eventRecord, openWorkerFixture } from "../support/workers/fixture.ts";

const NOW = new Date();
const NEVER = new AbortController().signal;
const text = (value: string): Buffer => Buffer.from(value);

interface Reconciling {
  readonly reconcile: Reconcile;
  readonly count: (outcome: "restored" | "moved" | "foreign") => Promise<number>;
}

function reconciling(
  { db, deadLetters, broker, group, events }: WorkerFixture,
  admin: Pick<Admin, "logRanges" | "readFrom"> = broker.admin,
): Reconciling {
  const telemetry = createTelemetry(broker.log);
  const letters = { name: deadLetters };
  return {
    reconcile: createReconcile({
      db,
      admin,
      letters,
      owner: { group, topic: events },
      telemetry,
      log: broker.log,
    }),
    async count(outcome) {
      const name = `weir_dead_letters_reconciled_total{outcome="${outcome}"}`;
      const line = (await telemetry.page()).body.split("\n").find((each) => each.startsWith(`${name} `));
      return Number(line?.slice(name.length + 1) ?? 0);
    },
  };
}

/** Puts records on the dead-letter topic. */
async function publish(fixture: WorkerFixture, records: readonly Partial<OutgoingRecord>[]): Promise<void> {
  const { connection, log, telemetry } = fixture.broker;
  const topics = [{ name: fixture.deadLetters, maxMessageBytes: 16 * 1024 * 1024 }];
  await using producer = kafkaClient.createProducer({ connection, topics, log, telemetry });
  const plain = {
    topic: fixture.deadLetters,
    partition: 0,
    key: null,
    value: null,
    headers: [],
    timestamp: 1,
  };
  for (const record of records) {
    const result = await producer.publish({ ...plain, ...record });
    expect(result.outcome).toBe("acknowledged");
  }
}

/** Creates dead letters and their index rows, as a worker would. */
async function letters(fixture: WorkerFixture, count: number): Promise<void> {
  const { connection, log, telemetry } = fixture.broker;
  const topics = [{ name: fixture.deadLetters, maxMessageBytes: 16 * 1024 * 1024 }];
  await using producer = kafkaClient.createProducer({ connection, topics, log, telemetry });
  const records = Array.from({ length: count }, (_, index) =>
    eventRecord(
      fixture,
      accepted({ id: `${index}`, data: { bytes: text(`data ${index}`), protoType: undefined } }),
    ),
  );
  await createDeadLetters({ ...fixture, producer, deadLettersPartitions: 1 }, records);
}

async function index(fixture: WorkerFixture): Promise<readonly Readonly<Record<string, unknown>>[]> {
  const { rows } = await fixture.db.pool.query<Record<string, unknown>>(
    `select group_id, topic, partition, "offset", time, record_time, attempt, reason, detail, letter_topic, letter_partition,
       letter_offset, value_size, preview, replays from consumer.dead_letter order by "offset"`,
  );
  return rows;
}

function letterOf(
  fixture: WorkerFixture,
  offset: bigint,
  change: { group?: string; attempt?: number } = {},
): OutgoingRecord {
  const letter = encodeDeadLetter({
    reason: "MALFORMED",
    detail: "made by a test",
    group: fixture.group,
    position: { topic: fixture.events, partition: 0, offset },
    timestamp: 5,
    attempt: 0,
    key: null,
    headers: [["weir-principal", text("bob")]],
    value: text("x"),
    time: timestampFrom(1_700_000_000, 0),
    ...change,
  });
  return { topic: fixture.deadLetters, partition: 0, ...letter, timestamp: 1 };
}

test("stops listing a dead letter as foreign that an older worker could not decode", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 1);
  await publish(fixture, [{ key: text("k"), value: text("foreign") }]);
  await fixture.db.pool.query(
    `insert into consumer.foreign_letter (topic, partition, "offset", time, why) values ($1, 0, 0, now(), 'unknown reason')`,
    [fixture.deadLetters],
  );
  await reconciling(fixture).reconcile(NOW, NEVER);
  const { rows } = await fixture.db.pool.query('select "offset"::int from consumer.foreign_letter');
  expect(rows).toEqual([{ offset: 1 }]);
});

test("restores lost index rows within a day", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 300);
  const { reconcile, count } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  expect(await count("restored")).toBe(0);
  const before = await index(fixture);
  expect(before).toHaveLength(300);

  await fixture.db.pool.query('delete from consumer.dead_letter where "offset" % 3 = 0');
  await reconcile(new Date(NOW.getTime() + 23 * 3_600_000), NEVER);
  expect(await index(fixture)).toHaveLength(200);
  await reconcile(new Date(NOW.getTime() + 25 * 3_600_000), NEVER);
  expect(await index(fixture)).toEqual(before);
  expect(await count("restored")).toBe(100);

  // A database restored from an earlier backup has no scan position either.
  await fixture.db.pool.query("delete from consumer.dead_letter");
  await fixture.db.pool.query("delete from consumer.letter_scan");
  await reconcile(NOW, NEVER);
  expect(await index(fixture)).toEqual(before);
  const { rows } = await fixture.db.pool.query(
    'select source, id from consumer.dead_letter where "offset" = 7',
  );
  expect(rows).toEqual([{ source: "/test", id: "7" }]);
});

test("rescans the topic daily, even if dead letters keep arriving or the clock is set back", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3);
  const { reconcile } = reconciling(fixture);
  const hour = 3_600_000;
  const left: number[] = [];
  for (const [at, hours] of [0, 25, 48, 75, 0].entries()) {
    await fixture.db.pool.query("delete from consumer.dead_letter");
    await publish(fixture, [letterOf(fixture, BigInt(1_000 + at))]);
    await reconcile(new Date(NOW.getTime() + hours * hour), NEVER);
    left.push((await index(fixture)).length);
  }
  // At 48 h the second scan is less than a day old, so only the new dead letter is indexed.
  expect(left).toEqual([4, 5, 1, 7, 8]);
});

test("lists foreign records with a reason, and removes them once they leave the topic", async () => {
  await using fixture = await openWorkerFixture();
  const letter = letterOf(fixture, 1n);
  await publish(fixture, [
    letter,
    { key: text("k\0"), value: text("\0no letter"), timestamp: 1_700_000_000_000 },
    { key: text("tombstone") },
    { ...letter, key: text("another key") },
    letterOf(fixture, 2n, { attempt: 2 ** 40 }),
    letterOf(fixture, 3n, { group: "" }),
    letterOf(fixture, 4n, { group: "g".repeat(5_000) }),
    letterOf(fixture, 5n, { group: "nul\0" }),
    { key: new Uint8Array(2_000).fill(0xfe), value: new Uint8Array(2_000).fill(0xff) },
  ]);
  const { reconcile, count } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  expect(await index(fixture)).toMatchObject([{ offset: "1", letter_offset: "0", replays: 0 }]);
  const { rows } = await fixture.db.pool.query<Record<string, unknown>>(
    'select "offset", why, value_size, key_preview, preview, time from consumer.foreign_letter order by "offset"',
  );
  expect(rows.map(({ offset, why }) => [offset, why])).toEqual([
    ["1", expect.stringContaining("It is not a dead letter: ")],
    ["2", "It has no value."],
    ["3", "Its key does not match the dead letter in its value."],
    ["4", "It has an invalid group, topic, partition, offset or attempt."],
    ["5", "It has an invalid group, topic, partition, offset or attempt."],
    ["6", "It has an invalid group, topic, partition, offset or attempt."],
    ["7", expect.stringContaining("It is not a dead letter: ")],
    ["8", expect.stringContaining("It is not a dead letter: ")],
  ]);
  expect(rows[0]).toMatchObject({ value_size: 10, key_preview: text("k\0"), preview: text("\0no letter") });
  expect(rows[0]!["time"]).toEqual(new Date(1_700_000_000_000));
  expect(rows[7]).toMatchObject({
    value_size: 2_000,
    key_preview: Buffer.alloc(512, 0xfe),
    preview: Buffer.alloc(512, 0xff),
  });
  expect(await count("foreign")).toBe(8);

  await fixture.broker.deleteRecords(fixture.deadLetters, 0, 5n);
  await reconcile(NOW, NEVER);
  const left = await fixture.db.pool.query<{ offset: string }>(
    'select "offset" from consumer.foreign_letter order by 1',
  );
  expect(left.rows.map(({ offset }) => offset)).toEqual(["5", "6", "7", "8"]);
});

test("reads the records behind an open transaction once it ends", async () => {
  await using fixture = await openWorkerFixture();
  const transaction = await fixture.broker.openTransaction(fixture.deadLetters, "no letter");
  await letters(fixture, 3);
  await fixture.db.pool.query("delete from consumer.dead_letter");
  const { reconcile, count } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  expect(await index(fixture)).toHaveLength(0);
  await transaction.commit();
  // Brokers acknowledge a commit before every partition has its marker.
  await expect
    .poll(async () => {
      await reconcile(NOW, NEVER);
      return (await index(fixture)).length;
    })
    .toBe(3);
  expect(await count("foreign")).toBe(1);
});

test("points a row at the latest copy of its dead letter, never an earlier one", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3);
  const { reconcile, count } = reconciling(fixture);
  const at = { topic: fixture.deadLetters, partition: 0 };
  const second = (await fixture.broker.admin.readAt(at, 1n))!;
  // A later dead letter with the same name but a different record is not a copy.
  await publish(fixture, [second, letterOf(fixture, 1n)]);
  await reconcile(NOW, NEVER);
  const offsets = async (): Promise<unknown[]> => (await index(fixture)).map((row) => row["letter_offset"]);
  expect(await offsets()).toEqual(["0", "3", "2"]);
  expect(await count("moved")).toBe(1);
  expect(await count("foreign")).toBe(1);
  // The other columns still come from the first copy.
  expect((await index(fixture))[1]).toMatchObject({ reason: "UNPERSISTABLE" });
  // A rescan that has only reached the earlier copy does not move the row back.
  const upToOne: Pick<Admin, "logRanges" | "readFrom"> = {
    logRanges: (topic) => fixture.broker.admin.logRanges(topic),
    async readFrom(partition, offset, maxBytes) {
      if (offset > 1n) throw new Error("unavailable");
      const fetched = await fixture.broker.admin.readFrom(partition, offset, maxBytes);
      return { records: fetched!.records.filter((record) => record.offset === offset), next: offset + 1n };
    },
  };
  const halfway = reconciling(fixture, upToOne);
  await expect(halfway.reconcile(new Date(NOW.getTime() + 48 * 3_600_000), NEVER)).rejects.toThrow(
    "unavailable",
  );
  expect(await offsets()).toEqual(["0", "3", "2"]);
  expect(await halfway.count("moved")).toBe(0);
  await reconcile(new Date(NOW.getTime() + 48 * 3_600_000), NEVER);
  await fixture.db.pool.query(
    "update consumer.dead_letter set letter_partition = null, letter_offset = null",
  );
  await reconcile(new Date(NOW.getTime() + 96 * 3_600_000), NEVER);
  expect(await offsets()).toEqual(["0", "3", "2"]);
});

test("leaves a dead letter to the persist role until the checkpoint has passed its record", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, owner, epoch, next_offset, high_water)
     values ($1, $2, 0, 'test', 1, 5, 5)`,
    [fixture.group, fixture.events],
  );
  await publish(fixture, [letterOf(fixture, 4n), letterOf(fixture, 5n)]);
  const { reconcile } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  expect((await index(fixture)).map(({ offset }) => offset)).toEqual(["4"]);
  await fixture.db.pool.query("update consumer.checkpoint set next_offset = 6, high_water = 6");
  await reconcile(new Date(NOW.getTime() + 25 * 3_600_000), NEVER);
  expect((await index(fixture)).map(({ offset }) => offset)).toEqual(["4", "5"]);
});

test("lists dead letters of other groups, topics and partitions as foreign", async () => {
  await using fixture = await openWorkerFixture();
  const of = (position: Partial<LogPosition>, group = fixture.group): OutgoingRecord => {
    const letter = encodeDeadLetter({
      reason: "MALFORMED",
      detail: "forged",
      group,
      position: { topic: fixture.events, partition: 0, offset: 1n, ...position },
      timestamp: 5,
      attempt: 0,
      key: null,
      headers: [],
      value: null,
      time: timestampFrom(1_700_000_000, 0),
    });
    return { topic: fixture.deadLetters, partition: 0, ...letter, timestamp: 1 };
  };
  await publish(fixture, [of({}, "evil"), of({ topic: "payments" }), of({ partition: 9_999 }), of({})]);
  const { reconcile } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  expect((await index(fixture)).map(({ letter_offset: at }) => at)).toEqual(["3"]);
  const { rows } = await fixture.db.pool.query<{ why: string }>(
    'select why from consumer.foreign_letter order by "offset"',
  );
  expect(rows.map(({ why }) => why.split(". This installation")[0])).toEqual([
    `It is a dead letter of group evil for ${fixture.events} partition 0`,
    `It is a dead letter of group ${fixture.group} for payments partition 0`,
    `It is a dead letter of group ${fixture.group} for ${fixture.events} partition 9999`,
  ]);
});

test("limits the fetches per round, and resumes after a failure", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 40);
  await fixture.db.pool.query("delete from consumer.dead_letter");
  const { admin } = fixture.broker;
  let fetches = 0;
  // Each fetch returns three records, and the fourth fetch fails.
  const slow: Pick<Admin, "logRanges" | "readFrom"> = {
    logRanges: (topic) => admin.logRanges(topic),
    async readFrom(partition, offset) {
      fetches += 1;
      if (fetches === 4) throw new Error("unavailable");
      const fetched = await admin.readFrom(partition, offset, 1);
      const next = offset + 3n;
      return { records: fetched!.records.filter((record) => record.offset < next), next };
    },
  };
  const { reconcile } = reconciling(fixture, slow);
  await expect(reconcile(NOW, NEVER)).rejects.toThrow("unavailable");
  expect(await index(fixture)).toHaveLength(9);
  fetches = 100;
  await reconcile(NOW, NEVER);
  expect(await index(fixture)).toHaveLength(39);
  expect(fetches).toBe(110);
  await reconcile(NOW, NEVER);
  expect(await index(fixture)).toHaveLength(40);
});

test("only one of two concurrent workers saves each portion", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 40);
  await fixture.db.pool.query("delete from consumer.dead_letter");
  const workers = [reconciling(fixture), reconciling(fixture)];
  await Promise.all(workers.map(({ reconcile }) => reconcile(NOW, NEVER)));
  expect(await index(fixture)).toHaveLength(40);
  const counts = await Promise.all(workers.map(({ count }) => count("restored")));
  expect(counts.toSorted((a, b) => a - b)).toEqual([0, 40]);
});

test("adds attributes to rows that were written without them", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 2);
  const { reconcile, count } = reconciling(fixture);
  await reconcile(NOW, NEVER);
  const { rows } = await fixture.db.pool.query(
    'select source, id from consumer.dead_letter order by "offset"',
  );
  expect(rows).toEqual([
    { source: "/test", id: "0" },
    { source: "/test", id: "1" },
  ]);
  expect(await count("moved")).toBe(0);
});
