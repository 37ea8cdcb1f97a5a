import { type Config } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";

import { type EventLog } from "../log.ts";
import { topicTable } from "../topics.ts";
import { createTopicChecks } from "./admin/topic-checks.ts";
import { createMissingTopics } from "./admin/topics.ts";
import { loadKafkaClient } from "./client.ts";

/** Opens the event log in Kafka, with the client library that the settings select. */
export async function openKafkaLog(
  { kafka: connection, topics }: Pick<Config, "kafka" | "topics">,
  log: Logger,
): Promise<EventLog> {
  const client = await loadKafkaClient(connection.client);
  const admin = client.createAdmin({ connection, log });
  return {
    name: "Kafka",
    clientId: connection.clientId,
    topics: topicTable(topics),
    admin,
    createProducer: (options) => client.createProducer({ ...options, connection, log }),
    createConsumer: (options) => client.createConsumer({ ...options, connection, log }),
    ...createTopicChecks(admin, topics),
    createMissingTopics: (layouts) => createMissingTopics(admin, layouts, topics),
    [Symbol.asyncDispose]: () => admin[Symbol.asyncDispose](),
  };
}
