import { randomUUID } from "node:crypto";

import { protocolError } from "#event-log/kafka/kafkajs/errors.ts";
import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";
import { type ReceivedRecord, type RecordHeader } from "#event-log/log.ts";

import { poll } from "./kills.ts";

/** What a broker answers while a partition's leader changes, such as some seconds after a broker's restart. */
const LEADER_CHANGE_ERRORS = new Set([
  "NOT_LEADER_FOR_PARTITION",
  "LEADER_NOT_AVAILABLE",
  "OFFSET_NOT_AVAILABLE",
]);

/** Reads all current records of a topic with a new consumer group, sorted by partition and offset. */
export async function readTopic(brokers: string, topic: string): Promise<readonly ReceivedRecord[]> {
  const kafka = new kafkajs.Kafka({ brokers: brokers.split(","), logLevel: kafkajs.logLevel.NOTHING });
  const expected = await poll(`the leaders of ${topic}`, () => countRecords(kafka, topic));
  return expected === 0 ? [] : readRecords(kafka, `test.reader.${randomUUID()}`, topic, expected);
}

/** Returns undefined during a leader change. Each call has its own client, because kafkajs would keep asking the old leader. */
async function countRecords(
  kafka: InstanceType<typeof kafkajs.Kafka>,
  topic: string,
): Promise<number | undefined> {
  const admin = kafka.admin();
  await admin.connect();
  try {
    const offsets = await admin.fetchTopicOffsets(topic);
    return offsets.reduce((sum, { low, high }) => sum + Number(high) - Number(low), 0);
  } catch (error) {
    if (LEADER_CHANGE_ERRORS.has(protocolError(error) ?? "")) return undefined;
    throw error;
  } finally {
    await admin.disconnect();
  }
}

async function readRecords(
  kafka: InstanceType<typeof kafkajs.Kafka>,
  groupId: string,
  topic: string,
  expected: number,
): Promise<ReceivedRecord[]> {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 });
  // Keyed by position, because a consumer that rejoins its group receives the uncommitted records again.
  const records = new Map<string, ReceivedRecord>();
  const done = Promise.withResolvers<void>();
  await consumer.connect();
  try {
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({
      eachMessage: ({ partition, message: { key, value, headers, timestamp, offset } }) => {
        // lib/event-log/kafka/kafkajs/library.ts patches kafkajs to return headers as a list, as on the wire.
        const content = {
          key,
          value,
          headers: headers as unknown as RecordHeader[],
          timestamp: Number(timestamp),
        };
        records.set(`${partition}/${offset}`, { ...content, topic, partition, offset: BigInt(offset) });
        if (records.size === expected) done.resolve();
        return Promise.resolve();
      },
    });
    await done.promise;
  } finally {
    await consumer.disconnect();
  }
  return [...records.values()].toSorted((a, b) => a.partition - b.partition || Number(a.offset - b.offset));
}

/** Deletes those of the topics that exist. */
export async function deleteTopics(brokers: string, topics: readonly string[]): Promise<void> {
  const kafka = new kafkajs.Kafka({ brokers: brokers.split(","), logLevel: kafkajs.logLevel.NOTHING });
  const admin = kafka.admin({ retry: { retries: 1 } });
  try {
    await admin.connect();
    const made = new Set(await admin.listTopics());
    await admin.deleteTopics({ topics: topics.filter((topic) => made.has(topic)) });
  } finally {
    await admin.disconnect();
  }
}
