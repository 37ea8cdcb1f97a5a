import type { Kafka } from "kafkajs";

import { type AdminSession, TopicMissingError } from "../adapter.ts";
import { type Fetched } from "../../consumer/partition-reader.ts";
import { ThrottledError } from "../../errors.ts";
import { type TopicPartition } from "../../log.ts";
import { protocolError } from "./errors.ts";
import { toFetched } from "./fetched.ts";
import { type Broker, type Cluster, createCluster, toBatch } from "./library.ts";
import { type RetryPolicy, withRetries } from "./retry.ts";
import { fetchTopicId } from "./topic-id.ts";

/** Reads partitions at any offset without joining a group. */
export type Reader = Pick<AdminSession, "readFrom" | "logRanges" | "offsetAt" | "leadership" | "endAt">;

/** Isolation levels. Consumers use READ_COMMITTED, which stops at the first open transaction. */
const READ_UNCOMMITTED = 0;
const READ_COMMITTED = 1;
/** Special ListOffsets timestamps (Kafka protocol guide). */
const LATEST = -1;
const EARLIEST = -2;
/** Errors that clear once the partition's leader is known again (Kafka protocol guide, Error codes). */
const RETRY_POLICY: RetryPolicy = {
  errors: new Set([
    "UNKNOWN_TOPIC_OR_PARTITION",
    "LEADER_NOT_AVAILABLE",
    "NOT_LEADER_FOR_PARTITION",
    "REPLICA_NOT_AVAILABLE",
    "KAFKA_STORAGE_ERROR",
    "FENCED_LEADER_EPOCH",
    "UNKNOWN_LEADER_EPOCH",
    "OFFSET_NOT_AVAILABLE",
  ]),
  initialMs: 20,
  maxMs: 200,
};

/** Returns a function that connects the internal kafkajs cluster on its first call. */
export function connectOnce(kafka: Kafka): () => Promise<Cluster> {
  let connecting: Promise<Cluster> | undefined;
  return () => {
    if (connecting === undefined) {
      const cluster = createCluster(kafka);
      connecting = cluster.connect().then(() => cluster);
    }
    return connecting;
  };
}

/** Creates a reader backed by the internal kafkajs cluster. */
export function createReader(connected: () => Promise<Cluster>): Reader {
  /** The broker with this id or, without an id, the partition's leader. */
  async function brokerFor({ topic, partition }: TopicPartition, brokerId?: number): Promise<Broker> {
    const cluster = await connected();
    await cluster.addTargetTopic(topic);
    if (brokerId !== undefined) return cluster.findBroker({ nodeId: String(brokerId) });
    if (partition >= cluster.findTopicPartitionMetadata(topic).length) await cluster.refreshMetadata();
    const [nodeId] = Object.keys(cluster.findLeaderForPartitions(topic, [partition]));
    if (nodeId === undefined) throw new TopicMissingError(topic, partition);
    return cluster.findBroker({ nodeId });
  }

  async function fetch(
    { topic, partition }: TopicPartition,
    offset: bigint,
    maxBytes: number,
    brokerId?: number,
  ): Promise<Fetched | undefined> {
    const broker = await brokerFor({ topic, partition }, brokerId);
    const fetchOffset = String(offset);
    const { responses, clientSideThrottleTime: throttleMs = 0 } = await broker.fetch({
      isolationLevel: READ_COMMITTED,
      maxWaitTime: 0,
      minBytes: 1,
      maxBytes,
      topics: [{ topic, partitions: [{ partition, fetchOffset, maxBytes }] }],
    });
    const found = responses[0]?.partitions[0];
    if (found === undefined && throttleMs > 0) throw new ThrottledError(throttleMs);
    const batch = toBatch(topic, fetchOffset, found);
    return batch.isEmpty() ? undefined : toFetched(batch);
  }

  /** kafkajs would keep its cached partitions and leaders until a request fails, and a stale leader fails none. */
  async function refreshIfChanged(topic: string): Promise<void> {
    const cluster = await connected();
    const [found] = (await (await cluster.brokerPool.findConnectedBroker()).metadata([topic])).topicMetadata;
    const cached = new Map(
      cluster.findTopicPartitionMetadata(topic).map(({ partitionId, leader }) => [partitionId, leader]),
    );
    const isSame =
      found?.partitionMetadata.length === cached.size &&
      found.partitionMetadata.every(({ partitionId, leader }) => cached.get(partitionId) === leader);
    if (!isSame) await cluster.refreshMetadata();
  }

  /** Retries when partition leadership has moved. */
  const retrying = async <T>(request: () => Promise<T>): Promise<T> =>
    withRetries(await connected(), RETRY_POLICY, request);

  /** Returns each partition's first offset at or after the timestamp, or -1 if there is none. */
  function listOffsets(
    topic: string,
    timestamp: number,
    isolationLevel: number = READ_UNCOMMITTED,
    only?: readonly number[],
  ): Promise<ReadonlyMap<number, bigint>> {
    return retrying(async () => {
      const cluster = await connected();
      await cluster.addTargetTopic(topic);
      const partitions =
        only ?? cluster.findTopicPartitionMetadata(topic).map(({ partitionId }) => partitionId);
      const leaders = Object.entries(cluster.findLeaderForPartitions(topic, partitions));
      const pending = leaders.map(async ([nodeId, led]) => {
        const broker = await cluster.findBroker({ nodeId });
        const requested = led.map((partition) => ({ partition, timestamp }));
        return broker.listOffsets({ isolationLevel, topics: [{ topic, partitions: requested }] });
      });
      const found = (await Promise.all(pending)).flatMap(({ responses }) => responses);
      return new Map(
        found.flatMap((each) =>
          each.partitions.map(({ partition, offset }) => [partition, BigInt(offset)] as const),
        ),
      );
    });
  }

  return {
    async logRanges(topic) {
      const topicId = await fetchTopicId(await brokerFor({ topic, partition: 0 }), topic);
      await retrying(() => refreshIfChanged(topic));
      // Sequential, so that start <= stable <= end.
      const starts = await listOffsets(topic, EARLIEST);
      const partitions = [...starts.keys()];
      const stables = await listOffsets(topic, LATEST, READ_COMMITTED, partitions);
      const ends = await listOffsets(topic, LATEST, READ_UNCOMMITTED, partitions);
      return new Map(
        [...starts].map(([partition, start]) => [
          partition,
          { start, stable: stables.get(partition)!, end: ends.get(partition)!, topicId },
        ]),
      );
    },
    async leadership({ topic, partition }, brokerId) {
      const { brokers, topicMetadata } = await (
        await brokerFor({ topic, partition }, brokerId)
      ).metadata([topic]);
      const found = topicMetadata[0]?.partitionMetadata.find((each) => each.partitionId === partition);
      if (found === undefined) throw new TopicMissingError(topic, partition);
      return {
        leader: found.leader,
        replicas: found.replicas,
        liveBrokers: brokers.map(({ nodeId }) => nodeId),
      };
    },
    // The versions of Metadata and ListOffsets that kafkajs speaks have no epochs.
    async endAt({ topic, partition }, { leader }) {
      const broker = await brokerFor({ topic, partition }, leader);
      const topics = [{ topic, partitions: [{ partition, timestamp: LATEST }] }];
      const { responses } = await broker.listOffsets({ isolationLevel: READ_UNCOMMITTED, topics });
      return { end: BigInt(responses[0]!.partitions[0]!.offset) };
    },
    async offsetAt({ topic, partition }, timestamp) {
      const offset = (await listOffsets(topic, timestamp, READ_UNCOMMITTED, [partition])).get(partition);
      return offset === undefined || offset < 0n ? undefined : offset;
    },
    readFrom: (...request) =>
      retrying(() => fetch(...request)).catch((error: unknown) => {
        if (protocolError(error) === "OFFSET_OUT_OF_RANGE") return undefined;
        throw error;
      }),
  };
}
