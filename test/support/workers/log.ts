import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";
import { type EventLog } from "#event-log/log.ts";

import { loadConfig } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";

import { type LogHarness } from "../event-log/harness.ts";
import { type Broker, harnessOf, openBroker } from "../kafka/broker.ts";
import { openHarness, openLogAt } from "../event-log/postgres-harness.ts";
import { kafkaClient } from "../kafka-client.ts";

const { eventsMaxBytes, deadLettersMaxBytes } = loadConfig(["topics"], {}).topics;
/** Weir's default limits on the size of a record. */
export const MAX_BYTES: Readonly<Record<"events" | "deadLetters", number>> = {
  events: eventsMaxBytes,
  deadLetters: deadLettersMaxBytes,
};

/** The event log of a fixture, with its two topics. */
export interface FixtureLog
  extends Pick<LogHarness, "eventLog" | "telemetry" | "topic" | "recreateTopic">, AsyncDisposable {
  /** Undefined if the log is in PostgreSQL. */
  readonly broker: Broker | undefined;
  readonly events: string;
  readonly deadLetters: string;
  /** How a server names a consumer of `eventLog` that is not a worker. */
  readonly memberName: string;
  /** The settings with which a process uses it. */
  readonly env: Readonly<Record<string, string>>;
  /** Opens it for a worker that has its own logger, and perhaps its own URL of the database. */
  openClients(
    databaseUrl: string,
    log: Logger,
  ): Pick<EventLog, "createProducer" | "createConsumer"> & AsyncDisposable;
  /** Deletes a group and its offsets. It must have no members. */
  forgetGroup(group: string): Promise<void>;
}

/** Creates the topics on the run's broker. */
export async function openKafkaFixtureLog(partitions: number): Promise<FixtureLog> {
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await openBroker());
  const events = await broker.topic(partitions, { "max.message.bytes": String(MAX_BYTES.events) });
  const deadLetters = await broker.topic(1, {
    "cleanup.policy": "compact,delete",
    // Tests publish records with old timestamps, which the broker must not delete.
    "retention.ms": "-1",
    "max.message.bytes": String(MAX_BYTES.deadLetters),
  });
  const { connection, eventLog, telemetry } = broker;
  const owned = stack.move();
  return {
    broker,
    eventLog,
    telemetry,
    events,
    deadLetters,
    memberName: "weir-test (127.0.0.1)",
    env: {
      WEIR_KAFKA_BROKERS: connection.brokers.join(","),
      WEIR_TOPIC_EVENTS: events,
      WEIR_TOPIC_DEAD_LETTERS: deadLetters,
    },
    topic: (...args) => harnessOf(broker).topic(...args),
    recreateTopic: (topic, count) => broker.recreateTopic(topic, count),
    openClients: (_databaseUrl, log) => ({
      createProducer: (options) => kafkaClient.createProducer({ ...options, connection, log }),
      createConsumer: (options) => kafkaClient.createConsumer({ ...options, connection, log }),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    }),
    async forgetGroup(group) {
      const admin = new kafkajs.Kafka({
        brokers: [...connection.brokers],
        logLevel: kafkajs.logLevel.NOTHING,
      }).admin();
      await admin.connect();
      try {
        await admin.deleteGroups([group]);
      } finally {
        await admin.disconnect();
      }
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Creates the topics in the fixture's database. */
export async function openPostgresFixtureLog(partitions: number, url: string): Promise<FixtureLog> {
  const harness = openHarness(url);
  return {
    ...harness,
    broker: undefined,
    events: await harness.topic(partitions, { name: POSTGRES_TOPICS.events }),
    deadLetters: await harness.topic(1, { name: POSTGRES_TOPICS.deadLetters }),
    memberName: `weir (${harness.memberHost})`,
    env: {},
    openClients: (databaseUrl, log) => openLogAt(databaseUrl, {}, log),
    async forgetGroup(group) {
      await harness.db.pool.query("delete from event_log.assignment where group_id = $1", [group]);
    },
  };
}
