import { setTimeout as sleep } from "node:timers/promises";

import {
  Admin,
  ConfigResourceTypes,
  FetchIsolationLevels,
  FindCoordinatorKeyTypes,
  IncrementalAlterConfigOperationTypes,
  UnsupportedApiError,
} from "@platformatic/kafka";
import type { consumerGroupDescribeV0 } from "@platformatic/kafka/apis";

import { type AdminSession, type AdminSessionOptions, TopicMissingError } from "../adapter.ts";
import { toDescriptions } from "../admin/describe-topic.ts";
import { type GroupMember } from "../../log.ts";
import { type TopicDescription } from "../admin/kafka-admin.ts";
import { KafkaError } from "../errors.ts";
import { clientOptions, ownSockets } from "./client.ts";
import { isConnectionError, isProtocolError, unknownTopic } from "./errors.ts";
import { epochOf, readEnd, readLeadership } from "./leaders.ts";
import { METADATA_RETRIES, describeTopic, getApi, topicIdOf } from "./library.ts";
import { createReader } from "./read.ts";

/** Special ListOffsets timestamps for the end and start of the log (Kafka protocol guide). */
const END = -1n;
const START = -2n;
/** The offset that ListOffsets returns if no record is at or after the timestamp. */
const NONE = -1n;
/** Kept low because the library also retries failed logins, and the real error must surface before the deadline. */
const RETRIES = 2;
/** The polling interval while waiting for a new topic's leaders. */
const LEADER_CHECK_MS = 20;
/** How long to wait for a group's coordinator, and how often to ask. The real error must surface before the deadline. */
const COORDINATOR_WAIT_MS = 7_000;
const COORDINATOR_CHECK_MS = 200;
const COORDINATOR_ERRORS = ["COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR"];
const { TOPIC } = ConfigResourceTypes;
const { GROUP } = FindCoordinatorKeyTypes;
const { READ_UNCOMMITTED, READ_COMMITTED } = FetchIsolationLevels;
const { SET } = IncrementalAlterConfigOperationTypes;

/** Opens an admin session backed by the library's Admin. */
export function openAdminSession({ connection }: AdminSessionOptions): AdminSession {
  const admin = new Admin(clientOptions(connection, RETRIES));
  const sockets = ownSockets(admin);
  const reader = createReader(admin, connection);
  return {
    async logRanges(topic) {
      const { topic: described } = await describeTopic(admin, topic, true);
      // One ListOffsets request covers one timestamp per partition and one isolation level.
      const queries = [
        [START, READ_UNCOMMITTED],
        [END, READ_UNCOMMITTED],
        [END, READ_COMMITTED],
      ] as const;
      const [starts, ends, stable] = await Promise.all(
        queries.map(async ([timestamp, isolationLevel]) => {
          const partitions = described.partitions.map((_, partitionIndex) => ({ partitionIndex, timestamp }));
          const [listed] = await admin.listOffsets({ topics: [{ name: topic, partitions }], isolationLevel });
          return new Map(listed?.partitions.map((each) => [each.partitionIndex, each]));
        }),
      );
      return new Map(
        described.partitions.map((_, partition) => [
          partition,
          {
            start: starts!.get(partition)!.offset,
            end: ends!.get(partition)!.offset,
            leaderEpoch: epochOf(ends!.get(partition)!),
            stable: stable!.get(partition)!.offset,
            topicId: topicIdOf(described),
          },
        ]),
      );
    },
    leadership: (...request) => readLeadership(admin, ...request),
    endAt: (...request) => readEnd(admin, ...request),
    readFrom: (...request) => reader.readFrom(...request),
    async offsetAt({ topic, partition: partitionIndex }, timestamp) {
      const partitions = [{ partitionIndex, timestamp: BigInt(timestamp) }];
      // READ_COMMITTED would find nothing behind an open transaction.
      const isolationLevel = READ_UNCOMMITTED;
      const [listed] = await admin.listOffsets({ topics: [{ name: topic, partitions }], isolationLevel });
      const offset = listed?.partitions[0]?.offset ?? NONE;
      return offset === NONE ? undefined : offset;
    },
    async committedOffsets(group, topic) {
      const [response] = await withCoordinator(() => admin.listConsumerGroupOffsets({ groups: [group] }));
      const committed = response?.topics.find(({ name }) => name === topic)?.partitions ?? [];
      return new Map(
        committed
          .filter(({ committedOffset }) => committedOffset >= 0n)
          .map(({ partitionIndex, committedOffset }) => [partitionIndex, committedOffset]),
      );
    },
    groupMembers: (group) => withCoordinator(() => groupMembers(admin, group)),
    async commitOffsets(groupId, name, offsets) {
      const partitionOffsets = Array.from(offsets, ([partition, offset]) => ({ partition, offset }));
      try {
        await withCoordinator(() =>
          admin.alterConsumerGroupOffsets({ groupId, topics: [{ name, partitionOffsets }] }),
        );
        return true;
      } catch (error) {
        if (isProtocolError(error, "UNKNOWN_MEMBER_ID")) return false;
        throw error;
      }
    },
    describeTopics: (names) => describe(admin, names),
    async brokerCount() {
      const { brokers } = await admin.metadata({ topics: [], forceUpdate: true });
      return brokers.size;
    },
    async createTopic({ name: topic, partitions, replication: replicas, config }) {
      const configs = Object.entries(config).map(([name, value]) => ({ name, value }));
      try {
        await admin.createTopics({ topics: [topic], partitions, replicas, configs });
      } catch (error) {
        if (!isProtocolError(error, "TOPIC_ALREADY_EXISTS")) throw error;
      }
      await waitForLeaders(admin, topic);
    },
    async changeTopic(resourceName, config) {
      const configs = Object.entries(config).map(([name, value]) => ({ name, value, configOperation: SET }));
      await admin.incrementalAlterConfigs({ resources: [{ resourceType: TOPIC, resourceName, configs }] });
    },
    async describeReplicas(topics) {
      try {
        const { topics: described } = await admin.metadata({
          topics: [...topics],
          forceUpdate: true,
          retries: METADATA_RETRIES,
        });
        return Array.from(described, ([name, { partitions }]) => ({ name, partitions }));
      } catch (error) {
        const unknown = unknownTopic(error);
        if (unknown !== undefined) throw new TopicMissingError(unknown);
        throw error;
      }
    },
    isConnectionError,
    destroy() {
      sockets.destroy();
      reader.destroy();
      admin.close().catch(() => {});
    },
  };
}

/** Waits until every partition of a new topic has a leader. The caller enforces the deadline by closing the admin. */
async function waitForLeaders(admin: Admin, topic: string): Promise<void> {
  while (!admin.closed) {
    try {
      const described = await describeTopic(admin, topic, true);
      if (described.topic.partitions.every(({ leader }) => leader >= 0)) return;
    } catch (error) {
      if (!(error instanceof TopicMissingError)) throw error;
    }
    await sleep(LEADER_CHECK_MS);
  }
}

/**
 * Repeats a request while the group has no coordinator. A new cluster creates its offsets topic at the first such
 * request, which takes longer than the library's retries.
 */
async function withCoordinator<T>(request: () => Promise<T>): Promise<T> {
  const until = performance.now() + COORDINATOR_WAIT_MS;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      const isTransient = COORDINATOR_ERRORS.some((name) => isProtocolError(error, name));
      if (!isTransient || performance.now() > until) throw error;
    }
    await sleep(COORDINATOR_CHECK_MS);
  }
}

async function groupMembers(admin: Admin, group: string): Promise<readonly GroupMember[]> {
  const described = (await admin.describeGroups({ groups: [group] })).get(group);
  if (described !== undefined && described.members.size > 0)
    return Array.from(described.members.values(), ({ id, clientId, clientHost }) => ({
      id,
      clientId,
      host: clientHost,
    }));
  // DescribeGroups reports a KIP-848 group as having no members.
  const [coordinator] = await admin.findCoordinator({ keyType: GROUP, keys: [group] });
  if (coordinator === undefined) throw new KafkaError(`group ${group} has no coordinator`);
  try {
    const consumerGroupDescribe = await getApi<typeof consumerGroupDescribeV0.api>(
      admin,
      "ConsumerGroupDescribe",
    );
    const { groups } = await consumerGroupDescribe.async(
      await admin.connections.get(coordinator),
      [group],
      false,
    );
    return groups.flatMap(({ members }) =>
      members.map(({ memberId: id, clientId, clientHost: host }) => ({ id, clientId, host })),
    );
  } catch (error) {
    // A broker that has the KIP-848 protocol turned off, as Kafka 3.9 does by default, advertises the API and then refuses it.
    const isUnsupported =
      error instanceof UnsupportedApiError || isProtocolError(error, "UNSUPPORTED_VERSION");
    if (isUnsupported || isProtocolError(error, "GROUP_ID_NOT_FOUND")) return [];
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
  const { topics: described } = await admin.metadata({ topics, forceUpdate: true });
  const replicas = Array.from(described, ([name, { partitions }]) => ({ name, partitions }));
  return toDescriptions(replicas, async (resourceName) => {
    const [found] = await admin.describeConfigs({
      resources: [{ resourceType: TOPIC, resourceName, configurationKeys: null }],
    });
    return new Map(found?.configs.map(({ name, value }) => [name, value ?? ""]));
  });
}
