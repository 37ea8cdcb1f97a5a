import { afterAll, expect, test } from "vitest";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type EventLog } from "#event-log/log.ts";
import { diagnosePostgresLog } from "#event-log/postgres/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { publishAll, textRecord, uniqueName } from "../support/event-log/harness.ts";
import { createTestDatabase } from "../support/database.ts";
import { openHarness, openLogAt } from "../support/event-log/postgres-harness.ts";

const DAY_MS = 86_400_000;
const database = await createTestDatabase();
const harness = openHarness(database.url);
const { admin } = harness.eventLog;
afterAll(async () => {
  await harness[Symbol.asyncDispose]();
  await database[Symbol.asyncDispose]();
});

async function openLog(topics: Partial<TopicsConfig> = {}): Promise<EventLog> {
  const names = { events: uniqueName("events"), deadLetters: uniqueName("dlq") };
  const eventLog = openLogAt(database.url, {
    ...names,
    eventsPartitions: 1,
    deadLettersPartitions: 1,
    ...topics,
  });
  await eventLog.ensureTopics(silentLogger);
  return eventLog;
}

/** Appends one batch of one record for each age in days, and makes it that old. */
async function appendAged(topic: string, ages: readonly number[]): Promise<void> {
  const topics = [{ name: topic, maxMessageBytes: 1_000 }];
  await using producer = harness.eventLog.createProducer({ topics, telemetry: harness.telemetry });
  for (const age of ages) await producer.publish(textRecord(topic, 0, `${age}`));
  await harness.db.pool.query(
    `update event_log.batch set appended_at = now() - ($2::int[])[end_offset] * interval '1 day'
    where partition_id = (select id from event_log.partition where topic = $1)`,
    [topic, ages],
  );
}

/** Applies the retention, and returns the partition's start and end offsets. */
async function rangeAfterRetention(eventLog: EventLog, topic: string): Promise<readonly bigint[]> {
  await eventLog.applyRetention!("group", new AbortController().signal);
  const { start, end } = (await admin.logRanges(topic)).get(0)!;
  const { rowCount } = await harness.db.pool.query(
    "select from event_log.batch join event_log.partition on id = partition_id where topic = $1",
    [topic],
  );
  expect(rowCount).toBe(Number(end - start));
  return [start, end];
}

test("expired events are deleted once the group has stored them, and only from the start of the log", async () => {
  await using eventLog = await openLog();
  const [{ name: topic }] = eventLog.topics;
  // Without a checkpoint, records stay for a week, like skipped ones. So the first 250 have expired, which is more than one
  // statement deletes. The next is 6 days old, and keeps the last.
  await appendAged(topic, [...Array<number>(250).fill(8), 6, 8]);
  await admin.moveOffsets("another", topic, new Map([[0, 252n]]));
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([0n, 252n]);

  await admin.moveOffsets("group", topic, new Map([[0, 3n]]));
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([3n, 252n]);

  await admin.moveOffsets("group", topic, new Map([[0, 252n]]));
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([250n, 252n]);
});

test("dead letters stay for their own retention, and offsets go on after the last is deleted", async () => {
  await using eventLog = await openLog();
  const [, { name: topic }] = eventLog.topics;
  // The default retention of dead letters is 30 days.
  await appendAged(topic, [31, 29]);
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([1n, 2n]);

  await harness.db.pool.query("update event_log.topic set retention_ms = 1 where name = $1", [topic]);
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([2n, 2n]);
  await publishAll(harness, [textRecord(topic, 0, "next")]);
  expect(String((await admin.readAt({ topic, partition: 0 }, 2n))?.value)).toBe("next");
});

/** Moves the group's checkpoint and its committed offset in the log. */
async function advance(topic: string, checkpoint: number, committed: number = checkpoint): Promise<void> {
  await harness.db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, next_offset, high_water, epoch, owner)
    values ('group', $1, 0, $2, $2, 1, 'test')`,
    [topic, checkpoint],
  );
  await admin.moveOffsets("group", topic, new Map([[0, BigInt(committed)]]));
}

async function skip(topic: string, offset: number): Promise<void> {
  await harness.db.pool.query(
    `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind)
    values ('group', $1, 0, $2, $2::int8 + 1, 'RESTART')`,
    [topic, offset],
  );
}

test("by default a stored record stays for a day and a skipped one for a week, and the log says which applies", async () => {
  await using eventLog = await openLog();
  const [events] = eventLog.topics;
  await appendAged(events.name, [8, 6, 6, 2, 0]);
  await advance(events.name, 5);
  await skip(events.name, 0);
  await skip(events.name, 2);
  // Offset 2 is skipped and only 6 days old, so the log now starts there.
  expect(await rangeAfterRetention(eventLog, events.name)).toEqual([2n, 5n]);
  expect(await admin.longestRetention(events)).toBe(7 * DAY_MS);

  // As a rewind does when it stores the record.
  await harness.db.pool.query("delete from consumer.skip where topic = $1 and from_offset = 2", [
    events.name,
  ]);
  expect(await rangeAfterRetention(eventLog, events.name)).toEqual([4n, 5n]);
  expect(await admin.longestRetention(events)).toBe(DAY_MS);
});

test("the doctor calls old records overdue, unless a skipped one keeps them", async () => {
  const { events: topic } = POSTGRES_TOPICS;
  await using _ = await openLog({ events: topic });
  const env = { WEIR_DATABASE_URL: database.url, WEIR_TOPIC_EVENTS_PARTITIONS: "1" };
  const config = loadConfig(["kafka", "topics", "database", "deliveryTopics", "delivery"], env);
  const status = async (): Promise<string | undefined> =>
    (await diagnosePostgresLog(config)).find(({ check }) => check === `Topic ${topic}`)?.status;
  await appendAged(topic, [2, 2]);
  expect(await status()).toBe("note");
  await skip(topic, 0);
  expect(await status()).toBe("ok");
});

test("records that a restart has passed stay although their skip is not recorded yet", async () => {
  await using eventLog = await openLog();
  const [{ name: topic }] = eventLog.topics;
  await appendAged(topic, [2, 2, 2]);
  await advance(topic, 1, 3);
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([1n, 3n]);
});

test("a retention that the operator sets applies to skipped records too", async () => {
  await using eventLog = await openLog({ eventsRetentionMs: 3 * DAY_MS });
  const [{ name: topic }] = eventLog.topics;
  await appendAged(topic, [4, 2]);
  await advance(topic, 2);
  await skip(topic, 0);
  expect(await rangeAfterRetention(eventLog, topic)).toEqual([1n, 2n]);
});

test("a topic's retention is raised to the default, and shortened only if the operator sets it", async () => {
  const events = uniqueName("events");
  async function daysAfterStartWith(days: number | undefined): Promise<number> {
    await using _ = await openLog({ events, eventsRetentionMs: days && days * DAY_MS });
    return (await admin.longestRetention({ name: events, retentionMs: 1 })) / DAY_MS;
  }
  const found: number[] = [];
  for (const days of [7, undefined, 0.5, undefined]) found.push(await daysAfterStartWith(days));
  // The default of 1 day leaves 7 days alone, and replaces half a day.
  expect(found).toEqual([7, 7, 0.5, 1]);
});

test("a time is found among batches whose timestamps are out of order, before and after the earliest are deleted", async () => {
  const topic = await harness.topic(1);
  const times = [10, 90, 20, 30, 25, 60, 40, 95, 50];
  for (const timestamp of times) await publishAll(harness, [{ ...textRecord(topic, 0, "a"), timestamp }]);
  for (const start of [0, 2]) {
    await harness.deleteRecords(topic, 0, BigInt(start));
    for (let time = 5; time <= 100; time += 5) {
      const first = times.findIndex((each, offset) => offset >= start && each >= time);
      expect(await admin.offsetAt({ topic, partition: 0 }, time)).toBe(first < 0 ? undefined : BigInt(first));
    }
  }
});
