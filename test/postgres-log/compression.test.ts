import { randomBytes } from "node:crypto";
import { afterAll, expect, onTestFinished, test } from "vitest";

import { createTestDatabase } from "../support/database.ts";
import { openHarness } from "../support/event-log/postgres-harness.ts";

const database = await createTestDatabase();
const harness = openHarness(database.url);
const { db, eventLog, telemetry } = harness;
const { admin } = eventLog;
afterAll(async () => {
  await harness[Symbol.asyncDispose]();
  await database[Symbol.asyncDispose]();
});

/** The first byte of a stored batch. */
const [PLAIN, COMPRESSED] = [1, 2];
const OF_TOPIC = "partition_id in (select id from event_log.partition where topic = $1)";
const repetitive = (): Buffer => Buffer.alloc(10_000, randomBytes(100));

async function formatsOf(topic: string): Promise<number[]> {
  const text = `select get_byte(records, 0) as format from event_log.batch where ${OF_TOPIC} order by end_offset`;
  return (await db.pool.query<{ format: number }>(text, [topic])).rows.map(({ format }) => format);
}

/** Appends each value as a batch of its own. A record's timestamp is its offset. */
async function append(values: readonly Buffer[]): Promise<{ topic: string; partition: 0 }> {
  const topic = await harness.topic(1);
  onTestFinished(() => harness.deleteRecords(topic, 0, BigInt(values.length)));
  const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
  await using producer = eventLog.createProducer({ topics, telemetry });
  for (const [timestamp, value] of values.entries())
    await producer.publish({ topic, partition: 0, key: null, value, headers: [], timestamp });
  return { topic, partition: 0 };
}

async function read(at: { topic: string; partition: 0 }, maxBytes: number): Promise<string[]> {
  return (await admin.readFrom(at, 0n, maxBytes))!.records.map(({ value }) => hex(value!));
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test("only a large batch that shrinks is compressed, and all are read back exactly", async () => {
  const values = [Buffer.alloc(1_000), repetitive(), randomBytes(10_000), repetitive()];
  const at = await append(values);
  expect(await formatsOf(at.topic)).toEqual([PLAIN, COMPRESSED, PLAIN, COMPRESSED]);
  expect(await read(at, 100_000)).toEqual(values.map(hex));
  expect(await admin.offsetAt(at, 3)).toBe(3n);
});

test("the limit of a fetch counts the decompressed bytes", async () => {
  const at = await append([repetitive(), randomBytes(10_000), repetitive(), repetitive(), Buffer.alloc(1)]);
  // Three values of 10,000 bytes fit. By their stored sizes, all five would.
  expect(await read(at, 35_000)).toHaveLength(3);
  expect(await read(at, 1)).toHaveLength(1);
});

test.for([
  ["a changed byte", "set_byte(records, 80, get_byte(records, 80) # 1)"],
  ["a missing end", "substring(records for 80)"],
  ["too small a length", "set_byte(records, 3, 1)"],
  ["too large a length", "set_byte(records, 2, 1)"],
])("a compressed batch with %s is an error", async ([, damaged]) => {
  const at = await append([repetitive()]);
  await db.pool.query(`update event_log.batch set records = ${damaged} where ${OF_TOPIC}`, [at.topic]);
  await expect(read(at, 1)).rejects.toThrow("the batch at offset 0 is damaged");
});
