import { setTimeout as sleep } from "node:timers/promises";

import { Admin, type ClusterPartitionMetadata, ConfigResourceTypes } from "@platformatic/kafka";
import { describeConfigsV4, metadataV12 } from "@platformatic/kafka/apis";

import { isProtocolError } from "#event-log/kafka/platformatic/errors.ts";

import { poll } from "../kills.ts";
import { type OwnBroker } from "./own-broker.ts";
import { type Publisher } from "./publishers.ts";

/** Test helpers for a dedicated cluster. */
export interface Cluster extends AsyncDisposable {
  /** The brokers. Broker id N is at index N - 1. */
  readonly nodes: readonly OwnBroker[];
  /** Creates a topic with the given broker ids for each partition, in order of leader preference. */
  topic(name: string, replicas: readonly (readonly number[])[]): Promise<void>;
  /** Makes the first of these broker ids the coordinator of every group. Call it before any group is used. */
  pinCoordinators(replicas: readonly number[]): Promise<void>;
  /** The partition's leader. */
  leader(topic: string, partition: number): Promise<OwnBroker>;
  /** The topic's partitions according to this broker alone, so that the others may be frozen or stale. */
  viewOf(broker: OwnBroker, topic: string): Promise<readonly PartitionView[]>;
  /** Resolves when `witness` reports that the broker neither leads a partition of the topic nor is in sync with one. */
  untilReplaced(broker: OwnBroker, topic: string, witness?: OwnBroker): Promise<void>;
  /** Resolves when the leader reports that the partition has reached the offset. */
  untilEnd(topic: string, partition: number, offset: bigint): Promise<void>;
  /** Resolves when every partition of the topic has a leader and all replicas are in sync. */
  untilInSync(topic: string): Promise<void>;
  /**
   * Resolves when every broker reports the topic with these configs. Brokers learn of a change only after it is
   * acknowledged.
   */
  untilKnown(topic: string, config: Readonly<Record<string, string>>): Promise<void>;
}

/** A partition's leader and in-sync replicas, as broker ids. */
export interface PartitionView {
  readonly leader: number;
  readonly isr: readonly number[];
}

const POLL_MS = 100;

/** Connects to the cluster, bootstrapping directly instead of through the fault-injecting proxies. */
export function openCluster(nodes: readonly OwnBroker[]): Cluster {
  const admin = new Admin({
    clientId: "test",
    bootstrapBrokers: nodes.map(({ port }) => `127.0.0.1:${port}`),
    retries: 20,
    retryDelay: POLL_MS,
  });

  async function partitions(topic: string): Promise<ClusterPartitionMetadata[]> {
    const { topics } = await admin.metadata({ topics: [topic], forceUpdate: true });
    return topics.get(topic)!.partitions;
  }

  /** Returns undefined if this broker does not know the topic. */
  async function configAt(
    { port }: OwnBroker,
    resourceName: string,
  ): Promise<ReadonlyMap<string, unknown> | undefined> {
    const connection = await admin.connections.get({ host: "127.0.0.1", port });
    const resource = { resourceType: ConfigResourceTypes.TOPIC, resourceName, configurationKeys: null };
    try {
      const { results } = await describeConfigsV4.api.async(connection, [resource]);
      return new Map(results[0]!.configs.map(({ name, value }) => [name, value]));
    } catch (error) {
      if (isProtocolError(error, "UNKNOWN_TOPIC_OR_PARTITION")) return undefined;
      throw error;
    }
  }

  return {
    nodes,
    async topic(topic, replicas) {
      const assignments = replicas.map((brokers, partition) => ({ partition, brokers: [...brokers] }));
      await admin.createTopics({ topics: [topic], assignments });
      await this.untilKnown(topic, {});
      await this.untilInSync(topic);
    },
    async pinCoordinators(replicas) {
      // The partition count must be `offsets.topic.num.partitions`.
      const assignments = [0, 1, 2, 3].map((partition) => ({ partition, brokers: [...replicas] }));
      await admin.createTopics({ topics: ["__consumer_offsets"], assignments });
    },
    async leader(topic, partition) {
      const { leader } = (await partitions(topic))[partition]!;
      return nodes[leader - 1]!;
    },
    async viewOf({ port }, topic) {
      const connection = await admin.connections.get({ host: "127.0.0.1", port });
      const { topics } = await metadataV12.api.async(connection, [topic], false, false);
      return topics[0]!.partitions
        .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
        .map(({ leaderId, isrNodes }) => ({ leader: leaderId, isr: isrNodes }));
    },
    async untilReplaced(broker, topic, witness = nodes.find((node) => node !== broker)!) {
      const id = nodes.indexOf(broker) + 1;
      await poll(`broker ${id} to be replaced`, async () => {
        const all = await this.viewOf(witness, topic).catch(() => undefined);
        return all?.every(({ leader, isr }) => leader !== id && !isr.includes(id)) || undefined;
      });
    },
    async untilEnd(topic, partition, offset) {
      const request = [{ name: topic, partitions: [{ partitionIndex: partition, timestamp: -1n }] }];
      for (;;) {
        const [listed] = await admin.listOffsets({ topics: request });
        if (listed!.partitions[0]!.offset >= offset) return;
        await sleep(POLL_MS);
      }
    },
    async untilInSync(topic) {
      await poll(`the replicas of ${topic}`, async () => {
        const all = await partitions(topic).catch(() => undefined);
        return (
          all?.every(({ leader, isr, replicas }) => leader > 0 && isr.length === replicas.length) || undefined
        );
      });
    },
    async untilKnown(topic, config) {
      const wanted = Object.entries(config);
      for (;;) {
        const all = await Promise.all(nodes.map((node) => configAt(node, topic)));
        if (all.every((known) => known && wanted.every(([name, value]) => known.get(name) === value))) return;
        await sleep(POLL_MS);
      }
    },
    [Symbol.asyncDispose]: () => admin.close(),
  };
}

interface Load {
  /** The number of records acknowledged so far. */
  readonly acknowledged: number;
  stop(): Promise<void>;
}

/** Keeps several records in flight per partition. Stopping waits for their outcomes. */
function createLoad(publisher: Publisher, partitions: number, atOnce = 8): Load {
  let isStopped = false;
  let acknowledged = 0;
  async function client(partition: number, worker: number): Promise<void> {
    for (let index = 0; !isStopped; index += 1) {
      const before = publisher.attempts.length;
      await publisher.publish([[partition, `${partition}.${worker}.${index}`]]);
      if (publisher.attempts[before]?.outcome === "acknowledged") acknowledged += 1;
      // A rejection is immediate, so avoid a busy loop.
      else await sleep(POLL_MS);
    }
  }
  const clients = Array.from({ length: partitions * atOnce }, (_, index) =>
    client(index % partitions, Math.floor(index / partitions)),
  );
  return {
    get acknowledged() {
      return acknowledged;
    },
    async stop(): Promise<void> {
      isStopped = true;
      await Promise.all(clients);
    },
  };
}

/** Kills and restarts the leader of partition 0 under load, with a response to every target in flight. */
export async function killLeader({
  cluster,
  targets,
  partitions,
}: {
  readonly cluster: Cluster;
  /** Each target has its own topic, and all topics have the same leaders. */
  readonly targets: readonly { readonly publisher: Publisher; readonly topic: string }[];
  readonly partitions: number;
}): Promise<void> {
  const loads = targets.map(({ publisher }) => createLoad(publisher, partitions));
  const victim = await cluster.leader(targets[0]!.topic, 0);
  const withheld = victim.proxy.withheld(targets.length);
  victim.proxy.mode = "swallow";
  await withheld;
  await victim.kill();
  victim.proxy.mode = "pass";
  // Wait for the other brokers to take over before restarting it.
  const goals = loads.map((load) => [load, load.acknowledged + 100] as const);
  while (goals.some(([load, goal]) => load.acknowledged < goal)) {
    await sleep(POLL_MS);
  }
  await victim.start();
  for (const { topic } of targets) await cluster.untilInSync(topic);
  await Promise.all(loads.map((load) => load.stop()));
}
