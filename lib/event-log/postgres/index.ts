import { randomUUID } from "node:crypto";

import { type Budget } from "#postgres/db/budget/budget.ts";
import { type Config } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";

import { createGroupConsumer } from "../consumer/consumer.ts";
import { type ConsumerBackend } from "../consumer/member.ts";
import { type EventLog } from "../log.ts";
import { createQueuedProducer } from "../producer/producer.ts";
import { type ProducerBackend } from "../producer/sender.ts";
import { createPostgresAdmin } from "./admin.ts";
import { openConnections, request } from "./connections.ts";
import { createFailoverWatch } from "./failover-watch.ts";
import { openMember } from "./member.ts";
import { applyRetention } from "./retention.ts";
import { createPostgresSender } from "./sender.ts";
import { createTopic, ensureTopic } from "./topics.ts";

const CLIENT_ID = "weir";

/** Opens the event log in Weir's database. */
export function openPostgresLog(
  config: Pick<Config, "database">,
  topics: EventLog["topics"],
  parentLog: Logger,
  budget?: Pick<Budget, "open">,
): EventLog {
  const log = parentLog.scope("event-log");
  const connections = openConnections(config, log, budget);
  const admin = createPostgresAdmin(connections);
  const [events] = topics;
  const watch = createFailoverWatch(connections.requests, events.name, log);
  const producers: ProducerBackend = {
    name: "PostgreSQL",
    createSender(topic) {
      if (topic !== events.name) return createPostgresSender(connections, topic);
      watch.start();
      return createPostgresSender(connections, topic, watch);
    },
  };
  return {
    name: "PostgreSQL",
    clientId: CLIENT_ID,
    topics,
    admin,
    createProducer: (options) => createQueuedProducer(producers, options, log.scope("producer")),
    createConsumer(options) {
      const identity = { id: `${CLIENT_ID}-${randomUUID()}`, clientId: CLIENT_ID };
      const backend: ConsumerBackend = {
        openMember: (membership) => openMember(connections, identity, membership),
        openAdmin: () => admin,
        hasFixedPartitions: true,
      };
      return createGroupConsumer(backend, options, log);
    },
    async ensureTopics(setupLog, options) {
      for (const topic of topics)
        await ensureTopic(connections, topic, setupLog, options?.isVerbose === true);
      return [];
    },
    inspectTopics: () => Promise.resolve([]),
    async createMissingTopics(layouts) {
      const counts = new Map<string, number>();
      for (const layout of layouts)
        counts.set(layout.name, (await createTopic(connections, layout)).partitions);
      return counts;
    },
    async applyRetention(group, signal) {
      for (const topic of topics)
        await request(connections, `Deleting the expired records of topic ${topic.name}`, () =>
          applyRetention(connections.requests, topic, group, signal),
        );
    },
    [Symbol.asyncDispose]() {
      watch[Symbol.dispose]();
      return connections[Symbol.asyncDispose]();
    },
  };
}
