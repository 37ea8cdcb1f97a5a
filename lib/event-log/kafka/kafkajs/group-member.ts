import type { Consumer as KafkaConsumer, EachBatchPayload } from "kafkajs";

import { type Member } from "../../consumer/member.ts";
import { inconsistentGroup, MEMBERSHIP, type MemberOptions } from "../adapter.ts";
import { KafkaError } from "../errors.ts";
import { within } from "../../waiting.ts";
import { createClient } from "./client.ts";
import { protocolError } from "./errors.ts";
import { toFetched } from "./fetched.ts";
import { superviseMembership } from "./supervise.ts";

/** Creates a group member backed by a kafkajs consumer. It joins when `consume` is called. */
export function openMember(options: MemberOptions): Member {
  const { connection, group, topic, stuckMs, onAssigned, onLost, onFetched } = options;
  const client = createClient(connection, MEMBERSHIP.retries, options.log);
  const consumer = client.kafka.consumer({
    groupId: group,
    sessionTimeout: options.sessionMs,
    heartbeatInterval: MEMBERSHIP.heartbeatMs,
    rebalanceTimeout: MEMBERSHIP.rebalanceMs,
    maxWaitTimeInMs: MEMBERSHIP.maxWaitMs,
    maxBytes: MEMBERSHIP.fetchBytes,
    maxBytesPerPartition: topic.maxMessageBytes,
    allowAutoTopicCreation: false,
    // A stale leader answers fetches without an error, so only new metadata shows that the partition has moved.
    metadataMaxAge: 5_000,
    retry: { retries: MEMBERSHIP.retries, restartOnFailure: () => Promise.resolve(false) },
  });
  const failed = Promise.withResolvers<never>();
  /** Settles when the join succeeds or fails. */
  let joining: Promise<unknown> = Promise.resolve();
  let commitOffsets: EachBatchPayload["commitOffsetsIfNecessary"] | undefined;

  function fail(error: unknown): void {
    const refusal = protocolError(error);
    if (refusal === "INVALID_SESSION_TIMEOUT") failed.reject(options.onSessionRefused());
    else if (refusal === "INCONSISTENT_GROUP_PROTOCOL")
      failed.reject(new KafkaError(inconsistentGroup(group)));
    else failed.reject(error);
  }

  function watch(): void {
    const { CRASH, REBALANCING, GROUP_JOIN } = consumer.events;
    consumer.on(CRASH, ({ payload }) => fail(payload.error));
    consumer.on(REBALANCING, onLost);
    consumer.on(GROUP_JOIN, ({ payload }) => {
      const partitions = payload.memberAssignment[topic.name] ?? [];
      // Otherwise kafkajs starts fetching from an offset of its own choice as soon as this returns.
      for (const partition of partitions) pause(partition);
      onAssigned(partitions, payload.memberId);
    });
  }

  async function deliver(payload: EachBatchPayload): Promise<void> {
    const { batch } = payload;
    commitOffsets = (offsets) => payload.commitOffsetsIfNecessary(offsets);
    if (onFetched(batch.partition, toFetched(batch))) payload.resolveOffset(batch.lastOffset());
  }

  async function consume(signal: AbortSignal): Promise<void> {
    const limit = connection.connectTimeoutMs + connection.requestTimeoutMs;
    failed.promise.catch(() => {});
    watch();
    using _supervision = superviseMembership(consumer, fail);
    using _watchdog = createWatchdog(consumer, stuckMs, () => {
      failed.reject(new KafkaError(`the consumer has been unresponsive for ${stuckMs} ms`));
    });
    await within(limit, "Connecting to Kafka", consumer.connect(), signal);
    const subscription = { topics: [topic.name], fromBeginning: true };
    await within(limit, `Subscribing to ${topic.name}`, consumer.subscribe(subscription), signal);
    joining = consumer
      .run({ autoCommit: false, eachBatchAutoResolve: false, eachBatch: deliver })
      .catch(fail);
    const { promise: aborted, resolve } = Promise.withResolvers<void>();
    if (signal.aborted) return;
    signal.addEventListener("abort", () => resolve(), { once: true });
    await Promise.race([failed.promise, aborted]);
  }

  /**
   * Waits for the join first: without a member id we cannot leave, and the brokers would wait for the session to
   * expire.
   */
  async function leave(): Promise<void> {
    await joining;
    await consumer.disconnect();
  }

  function pause(partition: number): void {
    whileJoined(() => consumer.pause([{ topic: topic.name, partitions: [partition] }]));
  }

  return {
    consume,
    pause,
    resume: (partition) =>
      whileJoined(() => consumer.resume([{ topic: topic.name, partitions: [partition] }])),
    seek: (partition, offset) =>
      whileJoined(() => consumer.seek({ topic: topic.name, partition, offset: String(offset) })),
    async commit(offsets) {
      const partitions = Array.from(offsets, ([partition, offset]) => ({
        partition,
        offset: String(offset),
      }));
      // Prefers the batch payload's function, because consumer.commitOffsets silently does nothing once kafkajs is
      // stopping.
      const committed =
        commitOffsets?.({ topics: [{ topic: topic.name, partitions }] }) ??
        consumer.commitOffsets(partitions.map((each) => ({ topic: topic.name, ...each })));
      await within(connection.requestTimeoutMs, "Committing an offset", committed);
    },
    async [Symbol.asyncDispose]() {
      await within(MEMBERSHIP.leaveMs, "Leaving the group", leave()).catch(() => {});
      client.destroy();
    },
  };
}

/** Ignores the error that kafkajs throws once it has left the group, since there is nothing left to do. */
function whileJoined(action: () => void): void {
  try {
    action();
  } catch (error) {
    if (!(error instanceof Error) || error.name !== "KafkaJSNonRetriableError") throw error;
  }
}

/** kafkajs can hang silently (kafkajs #659, #1441). Calls `stuck` if it neither fetches nor joins for too long. */
function createWatchdog(consumer: KafkaConsumer, stuckMs: number, stuck: () => void): Disposable {
  const { CONNECT, FETCH, GROUP_JOIN, HEARTBEAT, REBALANCING } = consumer.events;
  const timer = setTimeout(stuck, stuckMs);
  const listeners = [CONNECT, FETCH, GROUP_JOIN, HEARTBEAT, REBALANCING].map((event) =>
    consumer.on(event as typeof FETCH, () => timer.refresh()),
  );
  return {
    [Symbol.dispose]() {
      clearTimeout(timer);
      for (const remove of listeners) remove();
    },
  };
}
