import { setTimeout as sleep } from "node:timers/promises";

import type { Admin } from "kafkajs";

import { type AdminSession, type AdminSessionOptions, MEMBERSHIP, TopicMissingError } from "../adapter.ts";
import { toDescriptions } from "../admin/describe-topic.ts";
import { type TopicDescription } from "../admin/kafka-admin.ts";
import { alterTopicConfig } from "./alter-config.ts";
import { createClient } from "./client.ts";
import { isConnectionError, protocolError } from "./errors.ts";
import { commitOffsets, groupMembers } from "./groups.ts";
import { kafkajs } from "./library.ts";
import { connectOnce, createReader } from "./read.ts";

/** The polling interval while waiting for a new topic's leaders. */
const LEADER_CHECK_MS = 20;

/** Opens an admin session backed by the kafkajs admin client. */
export function openAdminSession({ connection, log }: AdminSessionOptions): AdminSession {
  const client = createClient(connection, MEMBERSHIP.retries, log);
  const cluster = connectOnce(client.kafka);
  const reader = createReader(cluster);
  let connecting: Promise<Admin> | undefined;

  function connected(): Promise<Admin> {
    if (connecting === undefined) {
      const admin = client.kafka.admin({ retry: { retries: MEMBERSHIP.retries } });
      connecting = admin.connect().then(() => admin);
    }
    return connecting;
  }

  return {
    logRanges: (topic) => reader.logRanges(topic),
    leadership: (...request) => reader.leadership(...request),
    endAt: (...request) => reader.endAt(...request),
    readFrom: (...request) => reader.readFrom(...request),
    offsetAt: (partition, timestamp) => reader.offsetAt(partition, timestamp),
    groupMembers: async (group) => groupMembers(await cluster(), group),
    commitOffsets: async (group, topic, offsets) => commitOffsets(await cluster(), group, topic, offsets),
    async committedOffsets(groupId, topic) {
      const [response] = await (await connected()).fetchOffsets({ groupId, topics: [topic] });
      const committed = (response?.partitions ?? []).map(
        ({ partition, offset }) => [partition, BigInt(offset)] as const,
      );
      return new Map(committed.filter(([, offset]) => offset >= 0n));
    },
    describeTopics: async (names) => describe(await connected(), names),
    async brokerCount() {
      const { brokers } = await (await connected()).describeCluster();
      return brokers.length;
    },
    async createTopic({ name: topic, partitions, replication, config }) {
      const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }));
      const admin = await connected();
      await admin.createTopics({
        topics: [{ topic, numPartitions: partitions, replicationFactor: replication, configEntries }],
        timeout: connection.requestTimeoutMs,
        // kafkajs' own wait fails if a broker does not know the topic yet.
        waitForLeaders: false,
      });
      while (!client.isDestroyed && !(await hasLeaders(admin, topic))) await sleep(LEADER_CHECK_MS);
    },
    changeTopic: async (name, config) => alterTopicConfig(await cluster(), name, config),
    async describeReplicas(names) {
      try {
        const { topics } = await (await connected()).fetchTopicMetadata({ topics: [...names] });
        return topics;
      } catch (error) {
        if (protocolError(error) === "UNKNOWN_TOPIC_OR_PARTITION")
          throw new TopicMissingError(names.join(", "));
        throw error;
      }
    },
    isConnectionError,
    destroy: () => client.destroy(),
  };
}

/** Whether the brokers know the topic and every partition has a leader. */
async function hasLeaders(admin: Admin, topic: string): Promise<boolean> {
  try {
    const { topics } = await admin.fetchTopicMetadata({ topics: [topic] });
    return topics.every(({ partitions }) => partitions.every(({ leader }) => leader >= 0));
  } catch (error) {
    const known = protocolError(error) ?? "";
    if (known === "UNKNOWN_TOPIC_OR_PARTITION" || known === "LEADER_NOT_AVAILABLE") return false;
    throw error;
  }
}

async function describe(
  admin: Admin,
  names: readonly string[],
): Promise<ReadonlyMap<string, TopicDescription>> {
  const existing = new Set(await admin.listTopics());
  const topics = names.filter((name) => existing.has(name));
  if (topics.length === 0) return new Map();
  const { topics: metadata } = await admin.fetchTopicMetadata({ topics });
  return toDescriptions(metadata, async (name) => {
    const { resources } = await admin.describeConfigs({
      includeSynonyms: false,
      resources: [{ type: kafkajs.ConfigResourceTypes.TOPIC, name }],
    });
    return new Map(
      resources[0]?.configEntries.map(({ configName, configValue }) => [configName, configValue]),
    );
  });
}
