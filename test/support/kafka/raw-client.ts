import { type Connection, ConnectionPool, FindCoordinatorKeyTypes } from "@platformatic/kafka";
import {
  alterPartitionReassignmentsV0,
  findCoordinatorV4,
  joinGroupV9,
  offsetCommitV8,
  syncGroupV5,
} from "@platformatic/kafka/apis";

import { MEMBERSHIP } from "#event-log/kafka/adapter.ts";

import { poll } from "../kills.ts";
import { type Cluster } from "./cluster-fixture.ts";
import { type OwnBroker } from "./own-broker.ts";

/** Brokers with these settings hold a preferred election as soon as a partition's first replica is in sync. */
export const PREFERRED_ELECTIONS = {
  "auto.leader.rebalance.enable": "true",
  "leader.imbalance.check.interval.seconds": "1",
};

/** Sends a cluster requests that Weir never sends. */
export interface RawClient extends AsyncDisposable {
  /** Gives each partition these replicas, and waits until exactly they are in sync and the first one leads. */
  reassign(topic: string, replicas: readonly (readonly number[])[]): Promise<void>;
  coordinator(group: string): Promise<OwnBroker>;
  /** Adds the first member to a group. It never rejoins, so the next rebalance lasts until its session has expired. */
  addSilentMember(group: string, sessionMs: number): Promise<void>;
  /** Writes this many records to the group's partition of `__consumer_offsets`. The group must have no members. */
  commitRepeatedly(group: string, topic: string, count: number): Promise<void>;
}

const COMMITS_PER_REQUEST = 5_000;

/** Connects to the brokers directly, instead of through their proxies. */
export function openRawClient(cluster: Cluster): RawClient {
  const { nodes } = cluster;
  const pool = new ConnectionPool("test");
  const connect = ({ port }: OwnBroker): Promise<Connection> => pool.get({ host: "127.0.0.1", port });

  async function coordinator(group: string): Promise<OwnBroker> {
    const { coordinators } = await poll(`the coordinator of ${group}`, async () =>
      findCoordinatorV4.api
        .async(await connect(nodes[0]!), FindCoordinatorKeyTypes.GROUP, [group])
        .catch(() => undefined),
    );
    return nodes[coordinators[0]!.nodeId - 1]!;
  }

  /** Repeats a request until it succeeds, because the coordinator may be moving or loading. */
  function atCoordinator<T>(group: string, request: (connection: Connection) => Promise<T>): Promise<T> {
    return poll(`an answer about ${group}`, async () =>
      request(await connect(await coordinator(group))).catch(() => undefined),
    );
  }

  return {
    coordinator,
    async reassign(name, replicas) {
      const partitions = replicas.map((ids, partitionIndex) => ({ partitionIndex, replicas: [...ids] }));
      const { api } = alterPartitionReassignmentsV0;
      await api.async(await connect(nodes[0]!), 30_000, false, [{ name, partitions }]);
      await poll(`the reassignment of ${name}`, async () => {
        const views = await Promise.all(nodes.map((node) => cluster.viewOf(node, name))).catch(
          () => undefined,
        );
        const isDone = views?.every((view) =>
          view.every(({ leader, isr }, partition) => {
            const wanted = replicas[partition]!;
            return (
              leader === wanted[0] && isr.length === wanted.length && isr.every((id) => wanted.includes(id))
            );
          }),
        );
        return isDone || undefined;
      });
    },
    async addSilentMember(group, sessionMs) {
      const { assignor, rebalanceMs } = MEMBERSHIP;
      // A static member needs no second request to get its id. The metadata subscribes to no topic.
      const protocols = [{ name: assignor, metadata: Buffer.alloc(10) }];
      const { generationId, memberId } = await atCoordinator(group, (connection) =>
        joinGroupV9.api.async(connection, group, sessionMs, rebalanceMs, "", "silent", "consumer", protocols),
      );
      await atCoordinator(group, (connection) =>
        syncGroupV5.api.async(connection, group, generationId, memberId, "silent", "consumer", assignor, []),
      );
    },
    async commitRepeatedly(group, name, count) {
      const offset = {
        partitionIndex: 0,
        committedOffset: 0n,
        committedLeaderEpoch: -1,
        committedMetadata: null,
      };
      const partitions = Array.from({ length: COMMITS_PER_REQUEST }, () => offset);
      for (let done = 0; done < count; done += COMMITS_PER_REQUEST)
        await atCoordinator(group, (connection) =>
          offsetCommitV8.api.async(connection, group, -1, "", null, [{ name, partitions }]),
        );
    },
    [Symbol.asyncDispose]: () => pool.close(),
  };
}
