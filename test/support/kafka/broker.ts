import type { ProducerConfig, RecordMetadata } from "kafkajs";
import { vi } from "vitest";

import { type KafkaAdmin } from "#event-log/kafka/admin/kafka-admin.ts";
import { type KafkaClient, type KafkaClientName, loadKafkaClient } from "#event-log/kafka/client.ts";
import { type ConnectionOptions } from "#event-log/kafka/connection.ts";
import { openKafkaLog } from "#event-log/kafka/index.ts";
import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";
import { type EventLog } from "#event-log/log.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";
import { createTelemetry, type Telemetry } from "#runtime/telemetry.ts";

import { type LogHarness, uniqueName } from "../event-log/harness.ts";
import { CLOSED_ADDRESS } from "../closed-address.ts";
import { kafkaBrokers } from "../event-log.ts";
import { readTopic } from "../topic.ts";

/** Both adapters implement the same contract, so its tests run once for each. */
export const CLIENTS: readonly KafkaClientName[] = ["kafkajs", "platformatic"];

/** A logger that records its lines for assertions instead of printing them. */
export interface RecordingLogger extends Logger {
  readonly lines: readonly (readonly [level: string, message: string, fields: unknown])[];
}

/** Creates a recording logger. */
export function createRecordingLogger(): RecordingLogger {
  const lines: [string, string, unknown][] = [];
  const log: RecordingLogger = {
    lines,
    debug: (message, fields) => lines.push(["debug", message, fields]),
    info: (message, fields) => lines.push(["info", message, fields]),
    warn: (message, fields) => lines.push(["warn", message, fields]),
    error: (message, fields) => lines.push(["error", message, fields]),
    scope: () => log,
  };
  return log;
}

/** Connection options for the test run's broker. */
export function brokerConnection(brokers: string = kafkaBrokers()): ConnectionOptions {
  if (!brokers) throw new Error("This test needs Kafka, but its event log is in PostgreSQL.");
  return {
    brokers: brokers.split(","),
    clientId: "weir-test",
    tls: undefined,
    sasl: undefined,
    connectTimeoutMs: 5_000,
    requestTimeoutMs: 10_000,
  };
}

/** Test helpers for a broker. Topics created through it are deleted on disposal. */
export interface Broker extends AsyncDisposable {
  readonly connection: ConnectionOptions;
  /** The client under test. */
  readonly clientName: KafkaClientName;
  readonly client: KafkaClient;
  /** False for kafkajs, where a request about a missing topic can fail a concurrent one about another topic. */
  readonly isConcurrent: boolean;
  readonly eventLog: EventLog;
  readonly admin: KafkaAdmin;
  readonly log: RecordingLogger;
  readonly telemetry: Telemetry;
  /** Opens the event log with other settings, until the broker is disposed of. */
  openLog(changes: {
    readonly topics?: TopicsConfig;
    readonly connection?: ConnectionOptions;
  }): Promise<EventLog>;
  /** Creates a topic and returns its name. */
  topic(partitions: number, config?: Readonly<Record<string, string>>, name?: string): Promise<string>;
  /** Raises a topic's partition count, and waits until the new partitions accept records. */
  addPartitions(topic: string, total: number): Promise<void>;
  /** Deletes a topic and creates it again under the same name. */
  recreateTopic(topic: string, partitions: number): Promise<void>;
  /** Returns a disposable that deletes topics created by the code under test. */
  owning(...topics: readonly string[]): AsyncDisposable;
  /** Returns a unique name. */
  name(what: string): string;
  /** Writes one single-record transaction per entry, in order, as a third-party transactional producer would. */
  transactions(
    topic: string,
    texts: readonly (readonly [end: "commit" | "abort", text: string])[],
  ): Promise<void>;
  /** Begins a transaction and writes one record in it. The broker aborts it after `timeoutMs`, by default a minute. */
  openTransaction(
    topic: string,
    text: string,
    timeoutMs?: number,
  ): Promise<Readonly<Record<"commit" | "abort", () => Promise<void>>>>;
  /** Writes gzip-compressed records, as a third-party producer might. */
  gzip(topic: string, texts: readonly string[]): Promise<void>;
  /** How many members a group has. */
  members(group: string): Promise<number>;
  /** Deletes a topic's records below an offset. */
  deleteRecords(topic: string, partition: number, before: bigint): Promise<void>;
}

/** Connects to the test run's broker, or to the given one. */
export async function openBroker(
  connection: ConnectionOptions = brokerConnection(),
  clientName: KafkaClientName = "kafkajs",
): Promise<Broker> {
  const client = await loadKafkaClient(clientName);
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const admin = client.createAdmin({ connection, log });
  const kafka = new kafkajs.Kafka({ brokers: [...connection.brokers], logLevel: kafkajs.logLevel.NOTHING });
  const kafkaAdmin = kafka.admin();
  await kafkaAdmin.connect();
  const created = new Set<string>();
  const logs = new AsyncDisposableStack();
  const openLog: Broker["openLog"] = async (changes) => {
    const config = {
      kafka: { ...(changes.connection ?? connection), client: clientName },
      topics: changes.topics ?? loadConfig(["topics"], {}).topics,
    };
    return logs.use(await openKafkaLog(config, log));
  };
  /**
   * A broker acknowledges the end of a transaction before readers can see it. A new producer with the same
   * transactional id connects only once they can.
   */
  const untilEnded = async (settings: ProducerConfig): Promise<void> => {
    const next = kafka.producer(settings);
    await next.connect();
    await next.disconnect();
  };
  return {
    connection,
    clientName,
    client,
    isConcurrent: clientName !== "kafkajs",
    eventLog: await openLog({}),
    openLog,
    admin,
    log,
    telemetry,
    name: uniqueName,
    async topic(partitions, config = {}, topic = uniqueName("topic")) {
      await admin.createTopic({ name: topic, partitions, replication: 1, config });
      created.add(topic);
      // Metadata names a leader shortly before it accepts records. This request retries until it is ready.
      await admin.logRanges(topic);
      return topic;
    },
    async addPartitions(topic, count) {
      await kafkaAdmin.createPartitions({ topicPartitions: [{ topic, count }] });
      await using fresh = client.createAdmin({ connection, log });
      await vi.waitUntil(async () => (await fresh.logRanges(topic)).size === count, { timeout: 20_000 });
    },
    async recreateTopic(topic, partitions) {
      await kafkaAdmin.deleteTopics({ topics: [topic] });
      // Until the broker has applied the deletion, the old topic would pass for the new one.
      await vi.waitUntil(async () => !(await kafkaAdmin.listTopics()).includes(topic), { timeout: 20_000 });
      await using fresh = client.createAdmin({ connection, log });
      await fresh.createTopic({ name: topic, partitions, replication: 1, config: {} });
    },
    owning: (...topics) => ({
      [Symbol.asyncDispose]: () => kafkaAdmin.deleteTopics({ topics: [...topics] }),
    }),
    async transactions(topic, texts) {
      const settings = { transactionalId: uniqueName("transactions"), maxInFlightRequests: 1 };
      const producer = kafka.producer(settings);
      await producer.connect();
      try {
        for (const [end, text] of texts) {
          const transaction = await producer.transaction();
          await expectAccepted(transaction.send({ topic, messages: [message(text)] }));
          await transaction[end]();
        }
      } finally {
        await producer.disconnect();
      }
      await untilEnded(settings);
    },
    async openTransaction(topic, text, transactionTimeout = 60_000) {
      const settings = {
        transactionalId: uniqueName("transactions"),
        maxInFlightRequests: 1,
        transactionTimeout,
      };
      const producer = kafka.producer(settings);
      await producer.connect();
      const transaction = await producer.transaction();
      // A compacted topic requires a key.
      await expectAccepted(
        transaction.send({ topic, messages: [{ ...message(text), key: Buffer.from(text) }] }),
      );
      const ending = (end: "commit" | "abort") => async (): Promise<void> => {
        await transaction[end]();
        await producer.disconnect();
        await untilEnded(settings);
      };
      return { commit: ending("commit"), abort: ending("abort") };
    },
    async gzip(topic, texts) {
      const producer = kafka.producer();
      await producer.connect();
      const compression = kafkajs.CompressionTypes.GZIP;
      await expectAccepted(producer.send({ topic, compression, messages: texts.map(message) }));
      await producer.disconnect();
    },
    async members(group) {
      const { groups } = await kafkaAdmin.describeGroups([group]);
      return groups[0]!.members.length;
    },
    async deleteRecords(topic, partition, before) {
      await kafkaAdmin.fetchTopicOffsets(topic);
      await kafkaAdmin.deleteTopicRecords({ topic, partitions: [{ partition, offset: String(before) }] });
    },
    async [Symbol.asyncDispose]() {
      if (created.size > 0) await kafkaAdmin.deleteTopics({ topics: [...created] });
      await kafkaAdmin.disconnect();
      await admin[Symbol.asyncDispose]();
      await logs.disposeAsync();
      await telemetry[Symbol.asyncDispose]();
    },
  };
}

/** Adapts a broker to the suite that every event log runs. */
export function harnessOf(broker: Broker): LogHarness {
  return {
    ...broker,
    open: (topics) => broker.openLog({ topics }),
    openUnreachable: () => broker.openLog({ connection: brokerConnection(CLOSED_ADDRESS) }),
    topic: (partitions, { name, maxMessageBytes: bytes } = {}) =>
      broker.topic(partitions, bytes === undefined ? {} : { "max.message.bytes": String(bytes) }, name),
    hasTopicLimits: true,
    missingTopic: /not host/,
    memberHost: "/127.0.0.1",
  };
}

/** The patched kafkajs returns each partition's error code instead of throwing. */
async function expectAccepted(sending: Promise<readonly RecordMetadata[]>): Promise<void> {
  for (const { topicName, errorCode } of await sending)
    if (errorCode !== 0) throw new Error(`Kafka rejected a record for ${topicName}: error ${errorCode}`);
}

function message(text: string): { key: null; value: Buffer; headers: never } {
  return { key: null, value: Buffer.from(text), headers: [] as never };
}

/** Reads all values of a topic, by partition, with an ordinary kafkajs consumer. */
export async function readAll(
  broker: Broker,
  topic: string,
): Promise<ReadonlyMap<number, readonly string[]>> {
  const ranges = await broker.admin.logRanges(topic);
  const values = new Map(Array.from(ranges.keys(), (partition) => [partition, [] as string[]]));
  for (const { partition, value } of await readTopic(broker.connection.brokers.join(), topic))
    values.get(partition)?.push(value?.toString() ?? "");
  return values;
}
