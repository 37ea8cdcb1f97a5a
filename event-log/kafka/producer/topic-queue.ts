import { setImmediate as turn } from "node:timers/promises";

import { type Telemetry } from "#runtime/telemetry.ts";

import {
  type Adapter,
  type PartitionResponse,
  type ProduceSession,
  type ProduceSessionOptions,
  TopicMissingError,
} from "../adapter.ts";
import { errorText, KafkaError } from "../errors.ts";
import { produceError } from "./produce-errors.ts";
import { type Batch, renewed, finishAsFailed, nextBatch, type PendingRecord } from "./pending-record.ts";
import { createRejectionTracker } from "./rejection-tracker.ts";
import { backoff, pause, within } from "../waiting.ts";

/** Options for a topic queue. */
export interface TopicQueueOptions extends ProduceSessionOptions {
  readonly adapter: Pick<Adapter, "openProduceSession">;
  /** The largest record batch that the topic accepts. */
  readonly maxBatchBytes: number;
  /** The time limit for one produce request, including its retries. */
  readonly publishTimeoutMs: number;
  readonly telemetry: Pick<Telemetry, "record">;
  /** Called when a finished record leaves the queue and frees its capacity. */
  readonly onRemoved: (pending: PendingRecord) => void;
}

/** Queues the records of one topic and sends them in batches. */
export interface TopicQueue {
  /** Appends a record to the queue. */
  add(pending: PendingRecord): void;
  /** Removes a finished record. A record that is in flight stays until its request ends. */
  remove(pending: PendingRecord): void;
  /** Resolves on the first connection. */
  readonly ready: Promise<void>;
  /** Why records cannot be published right now, including before the first connection. */
  readonly failure: QueueFailure | undefined;
  /** Why a reachable broker is rejecting every record (see `RejectionTracker`). Records are still sent. */
  readonly rejectionReason: string | undefined;
  /** Whether new records should be rejected immediately because of `failure`. Brief failures are waited out. */
  readonly failsFast: boolean;
  /** Stops sending immediately and fails all queued records. */
  close(): Promise<void>;
}

/** Why a queue cannot publish. */
export interface QueueFailure {
  readonly cause: "BROKER_AWAY" | "TOPIC_MISSING";
  readonly detail: string;
}

/** How long a topic may be missing before its records are rejected. */
const TOPIC_MISSING_MS = 3_000;
/** Failures shorter than this do not cause new records to be rejected. */
const FAIL_FAST_AFTER_MS = 1_000;

/**
 * Creates a queue with its own produce session. It sends one batch at a time, because concurrent batches can corrupt a
 * client's sequence numbers (docs/decisions/kafka-client.md).
 *
 * If a request may have reached the broker, the same session resends exactly the same batch, and the broker
 * deduplicates it by sequence number. If that is not possible, the session is replaced. A record may then be written
 * twice, which downstream deduplication absorbs, but no record is lost.
 */
export function createTopicQueue(options: TopicQueueOptions): TopicQueue {
  const { adapter, topic, connection, publishTimeoutMs, log } = options;
  const brokers = connection.brokers.join(", ");
  const connected = Promise.withResolvers<void>();
  const stop = new AbortController();
  let waiting = new Set<PendingRecord>();
  /** Set while the queue is idle. */
  let wake: PromiseWithResolvers<void> | undefined;
  let session: ProduceSession | undefined;
  /** A batch that may have reached the broker. The current session must resend it unchanged. */
  let retryBatch: Batch | undefined;
  let isUnreachable = false;
  /** The failure cause that was last logged, or undefined once recovery has been logged. */
  let reported: QueueFailure["cause"] | undefined;
  const rejections = createRejectionTracker(topic, log);
  let failure: (QueueFailure & { readonly since: number; readonly failures: number }) | undefined = {
    cause: "BROKER_AWAY",
    detail: `Kafka at ${brokers} is not connected yet`,
    since: performance.now(),
    failures: 0,
  };

  function fail(cause: QueueFailure["cause"], detail: string): void {
    if (stop.signal.aborted) return;
    if (reported !== cause) log.warn("Publishing failed; retrying", { topic, reason: detail });
    reported = cause;
    const isFirst = failure === undefined || failure.failures === 0;
    failure = {
      cause,
      detail,
      since: isFirst ? performance.now() : failure!.since,
      failures: (failure?.failures ?? 0) + 1,
    };
  }

  function recover(): void {
    if (reported !== undefined) log.info("Publishing recovered", { topic });
    reported = undefined;
    failure = undefined;
  }

  function discardSession(): void {
    session?.destroy();
    session = undefined;
  }

  async function open(): Promise<void> {
    session = adapter.openProduceSession(options);
    try {
      const limit = connection.connectTimeoutMs + connection.requestTimeoutMs;
      await within(limit, "Connecting to Kafka", session.connect(), stop.signal);
      isUnreachable = false;
      connected.resolve();
      if (failure?.failures === 0) failure = undefined;
    } catch (error) {
      discardSession();
      isUnreachable = true;
      fail("BROKER_AWAY", `Kafka at ${brokers} cannot be reached: ${errorText(error)}`);
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      if (session === undefined) {
        await open();
        if (session === undefined) await pause(backoff(failure?.failures ?? 1, 250, 2_000), stop.signal);
        continue;
      }
      if (retryBatch === undefined && waiting.size === 0) {
        // With nothing to send, recovery cannot be observed. The admin probe reports health until the next record.
        failure = undefined;
        wake = Promise.withResolvers();
        await wake.promise;
        continue;
      }
      // Yield so that records added in this event loop turn, often by callers just acknowledged, share the request.
      await turn();
      const batch = retryBatch ?? takeBatch();
      retryBatch = undefined;
      if (batch.size > 0) await send(session, batch);
      if (failure !== undefined) await pause(backoff(failure.failures, 100, 1_000), stop.signal);
    }
  }

  function takeBatch(): Batch {
    const batch = nextBatch(waiting, options.maxBatchBytes);
    for (const records of batch.values()) for (const each of records) waiting.delete(each);
    waiting = renewed(waiting);
    return batch;
  }

  async function send(current: ProduceSession, batch: Batch): Promise<void> {
    const before = current.produceRequests;
    const records = [...batch.values()].flat();
    const fresh = new Set(records.filter(({ sent }) => !sent));
    // From here on, assume that these records may be in the log unless proven otherwise.
    for (const each of records) each.sent = true;
    options.telemetry.record("weir.publish.batch.size", { topic }, records.length);
    try {
      const sent = current.send(records.map(({ record }) => record));
      const response = await within(publishTimeoutMs, "Publishing", sent, stop.signal);
      handleResponses(batch, response.partitions, response.wasRetried ? new Set() : fresh);
    } catch (error) {
      // A timed-out attempt keeps running, and a failed one may still have a request to write. Discard the session to
      // stop that, because only then is the request count final. A batch that was sent before is always safe to resend.
      const isRetry = fresh.size === 0;
      if (error instanceof KafkaError || (!isRetry && current.produceRequests === before)) discardSession();
      if (current.produceRequests === before) for (const each of fresh) each.sent = false;
      handleSendError(batch, error);
    }
  }

  /** Applies each partition's result. `fresh` holds the records that no earlier request can have written. */
  function handleResponses(
    batch: Batch,
    responses: readonly PartitionResponse[],
    fresh: ReadonlySet<PendingRecord>,
  ): void {
    const toRequeue: PendingRecord[] = [];
    let problem: QueueFailure | undefined;
    let anyAcknowledged = false;
    for (const [partition, records] of batch) {
      const matching = responses.filter((response) => response.partition === partition);
      const response = matching.find(({ errorCode }) => errorCode === 0) ?? matching[0];
      if (response?.errorCode === 0) {
        rejections.clear();
        anyAcknowledged = true;
        acknowledge(records, partition, response.baseOffset);
        continue;
      }
      // kafkajs omits a partition if, during a retry, its leadership moves to a broker that has already responded.
      const error = response === undefined ? undefined : produceError(response.errorCode);
      const detail = `Kafka rejected records for ${topic} partition ${partition}: ${error?.name ?? "partition missing from the response"}`;
      // An offset means the records were appended despite the error. A leader that is replaced while waiting for its
      // followers responds with NOT_LEADER_OR_FOLLOWER.
      const isNotWritten = error?.written === "no" && response!.baseOffset < 0n;
      for (const each of records) {
        if (isNotWritten && fresh.has(each)) each.sent = false;
        if (error?.isRecordSpecific && records.length > 1) each.alone = true;
        else if (error?.rejection === "REJECTED") {
          const { message, isRecordSpecific } = rejections.add(error, each, detail);
          finishAsFailed(each, "REJECTED", message, isRecordSpecific);
        } else if (error?.rejection !== undefined)
          finishAsFailed(each, error.rejection, detail, error.isRecordSpecific);
        else if (error?.missing) rejectIfMissingTooLong(each, detail);
        toRequeue.push(each);
      }
      if (error?.rejection === undefined)
        problem = { cause: error?.missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail };
    }
    if (problem !== undefined) fail(problem.cause, problem.detail);
    else if (anyAcknowledged) recover();
    else failure = undefined;
    // The session's sequence numbers have advanced past records that were not written.
    if (toRequeue.length > 0) discardSession();
    requeue(toRequeue);
  }

  function acknowledge(records: readonly PendingRecord[], partition: number, base: bigint): void {
    for (const [index, each] of records.entries()) {
      const position = { topic, partition, offset: base + BigInt(index) };
      if (base >= 0n) each.finish({ outcome: "acknowledged", position });
      else
        each.finish({
          outcome: "unknown",
          detail: "Kafka treated the record as a duplicate and did not return its offset",
        });
      options.onRemoved(each);
    }
  }

  /** Handles a send that got no response. */
  function handleSendError(batch: Batch, error: unknown): void {
    const records = [...batch.values()].flat();
    const missing = error instanceof TopicMissingError ? error : undefined;
    const detail = missing
      ? `cannot publish to topic ${topic}: ${errorText(error)}`
      : `Kafka is not accepting records for ${topic}: ${errorText(error)}`;
    fail(missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail);
    if (session !== undefined && records.some(({ isFinished }) => !isFinished)) {
      retryBatch = batch;
      return;
    }
    discardSession();
    if (missing !== undefined) {
      const { partition } = missing;
      for (const each of records) {
        if (partition === undefined || each.record.partition === partition)
          rejectIfMissingTooLong(each, detail);
      }
    }
    requeue(records);
  }

  function rejectIfMissingTooLong(pending: PendingRecord, detail: string): void {
    if (performance.now() - pending.since >= TOPIC_MISSING_MS)
      finishAsFailed(pending, "TOPIC_MISSING", detail);
  }

  /** Requeues at the front to preserve partition order. */
  function requeue(records: readonly PendingRecord[]): void {
    for (const each of records) if (each.isFinished) options.onRemoved(each);
    waiting = new Set([...records.filter(({ isFinished }) => !isFinished), ...waiting]);
  }

  const running = run();
  return {
    add(pending) {
      waiting.add(pending);
      wake?.resolve();
      wake = undefined;
    },
    remove(pending) {
      if (waiting.delete(pending)) options.onRemoved(pending);
    },
    ready: connected.promise,
    get failure() {
      return failure;
    },
    get rejectionReason() {
      return rejections.unhealthyReason;
    },
    get failsFast() {
      return (
        failure !== undefined &&
        failure.failures > 0 &&
        (isUnreachable || performance.now() - failure.since > FAIL_FAST_AFTER_MS)
      );
    },
    async close() {
      stop.abort();
      wake?.resolve();
      await running;
      discardSession();
      for (const pending of [...(retryBatch?.values() ?? []), ...waiting].flat()) {
        finishAsFailed(pending, "CLOSED", "the producer was closed");
        options.onRemoved(pending);
      }
      waiting.clear();
    },
  };
}
