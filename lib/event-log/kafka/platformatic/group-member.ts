import { Consumer } from "@platformatic/kafka";
import type { offsetCommitV9 } from "@platformatic/kafka/apis";

import { type Member } from "../../consumer/member.ts";
import { inconsistentGroup, MEMBERSHIP, type MemberOptions, TopicMissingError } from "../adapter.ts";
import { watchCoordinator } from "../coordinator-watch.ts";
import { KafkaError } from "../errors.ts";
import { within } from "../../waiting.ts";
import { clientOptions, ownSockets } from "./client.ts";
import { isProtocolError, unknownTopic } from "./errors.ts";
import { createFetcher } from "./fetcher.ts";
import { describeTopic, getApi } from "./library.ts";

/** Commits omit the leader epoch, because the offset alone determines where to resume. */
const UNKNOWN_EPOCH = -1;

/**
 * Creates a group member that joins when `consume` is called. The library's Consumer handles joins and heartbeats, and
 * `createFetcher` handles fetching.
 */
export function openMember(options: MemberOptions): Member {
  const { connection, group, topic, sessionMs, onAssigned, onLost, onFetched, log } = options;
  const { heartbeatMs, assignor, retries } = MEMBERSHIP;
  // The library rejects a rebalance timeout below the session timeout.
  const rebalanceMs = Math.max(MEMBERSHIP.rebalanceMs, sessionMs);
  // A broker responds to a join only after the other members have joined too.
  const requestTimeoutMs = Math.max(connection.requestTimeoutMs, 2 * rebalanceMs);
  const consumer = new Consumer({
    ...clientOptions({ ...connection, requestTimeoutMs }, retries),
    groupId: group,
    sessionTimeout: sessionMs,
    heartbeatInterval: heartbeatMs,
    heartbeatStallTimeout: sessionMs,
    rebalanceTimeout: rebalanceMs,
    protocols: [{ name: assignor, version: 0 }],
  });
  const sockets = ownSockets(consumer);
  const failed = Promise.withResolvers<never>();
  const fetcher = createFetcher({ client: consumer, connection, topic, onFetched, onFailed: fail });
  /** The generation of the current assignment. A commit from an earlier generation must fail. */
  let joined: { readonly memberId: string; readonly generationId: number } | undefined;
  /** Settles when the join succeeds or fails. */
  let joining: Promise<unknown> = Promise.resolve();

  function fail(error: unknown): void {
    failed.reject(translateError(error));
  }

  function translateError(error: unknown): unknown {
    if (unknownTopic(error) !== undefined) return new TopicMissingError(topic.name);
    if (isProtocolError(error, "INVALID_SESSION_TIMEOUT")) return options.onSessionRefused();
    if (!isProtocolError(error, "INCONSISTENT_GROUP_PROTOCOL")) return error;
    return new KafkaError(inconsistentGroup(group));
  }

  function watch(): void {
    consumer.on("error", fail);
    consumer.on("consumer:group:rebalance", () => {
      fetcher.assign([]);
      onLost();
    });
    consumer.on("consumer:group:join", ({ memberId, generationId, assignments }) => {
      joined = { memberId, generationId: generationId! };
      const partitions = (assignments ?? []).find((each) => each.topic === topic.name)?.partitions ?? [];
      fetcher.assign(partitions);
      onAssigned(partitions, memberId);
    });
    consumer.on("consumer:heartbeat:stalled", ({ stalledFor, lastError }) => {
      failed.reject(new KafkaError(`no heartbeat has succeeded for ${stalledFor} ms`, { cause: lastError }));
    });
    consumer.on("consumer:heartbeat:error", ({ error }) => log.debug("A heartbeat failed", { error }));
  }

  async function commit(offsets: ReadonlyMap<number, bigint>): Promise<void> {
    if (joined === undefined) throw new KafkaError(`group ${group} has not been joined`);
    const { memberId, generationId } = joined;
    const coordinator = await consumer.findGroupCoordinator();
    const { cluster } = await describeTopic(consumer, topic.name, false);
    const broker = cluster.brokers.get(coordinator);
    if (broker === undefined) throw new KafkaError(`group ${group} has no coordinator`);
    const offsetCommit = await getApi<typeof offsetCommitV9.api>(consumer, "OffsetCommit");
    // Avoids the library's commit, which would rejoin and commit again, although another member may have had the partition since.
    await offsetCommit.async(await consumer.connections.get(broker), group, generationId, memberId, null, [
      {
        name: topic.name,
        partitions: Array.from(offsets, ([partitionIndex, committedOffset]) => ({
          partitionIndex,
          committedOffset,
          committedLeaderEpoch: UNKNOWN_EPOCH,
          committedMetadata: null,
        })),
      },
    ]);
  }

  /**
   * Waits for the join first: without a member id we cannot leave, and the brokers would wait for the session to
   * expire.
   */
  async function leave(): Promise<void> {
    await joining;
    await Promise.resolve(consumer.leaveGroup());
  }

  return {
    async consume(signal) {
      failed.promise.catch(() => {});
      watch();
      using coordinator = watchCoordinator({
        coordinatorId: () => consumer.coordinatorId ?? undefined,
        brokerIds: async () => [
          ...(await consumer.metadata({ topics: [], forceUpdate: true })).brokers.keys(),
        ],
        fail,
      });
      consumer.on("consumer:group:join", coordinator.answered);
      consumer.on("consumer:heartbeat:end", coordinator.answered);
      consumer.topics.track(topic.name);
      const aborted = new Promise<void>((resolve) => {
        if (signal.aborted) resolve();
        signal.addEventListener("abort", () => resolve(), { once: true });
      });
      joining = consumer.joinGroup().catch(fail);
      await Promise.race([failed.promise, aborted]);
    },
    seek: (partition, offset) => fetcher.seek(partition, offset),
    pause: (partition) => fetcher.pause(partition),
    resume: (partition) => fetcher.resume(partition),
    commit: (offsets) => within(connection.requestTimeoutMs, "Committing offsets", commit(offsets)),
    async [Symbol.asyncDispose]() {
      fetcher.destroy();
      await within(MEMBERSHIP.leaveMs, "Leaving the group", leave()).catch(() => {});
      sockets.destroy();
      await consumer.close().catch(() => {});
    },
  };
}
