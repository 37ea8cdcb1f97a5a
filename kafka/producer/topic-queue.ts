import { setImmediate as turn } from "node:timers/promises";

import { type Telemetry } from "#runtime/telemetry.ts";

import {
  type Adapter,
  type PartitionResponse,
  type ProduceSession,
  type ProduceSessionOptions,
  TopicMissingError,
} from "../adapter.ts";
import { errorText } from "../errors.ts";
import { KafkaError } from "../ports.ts";
import { produceError } from "./produce-errors.ts";
import { type Batch, settleAsFailed, nextBatch, type PendingRecord } from "./pending-record.ts";
import { createRejectionTracker } from "./rejection-tracker.ts";
import { backoff, pause, within } from "../waiting.ts";

/** What a lane needs. */
export interface TopicQueueOptions extends ProduceSessionOptions {
  readonly adapter: Pick<Adapter, "openProduceSession">;
  /** The largest record batch that the topic takes. */
  readonly maxBatchBytes: number;
  /** The longest that one produce request may take with all its retries. */
  readonly publishTimeoutMs: number;
  readonly telemetry: Pick<Telemetry, "record">;
  /** A publication has left the lane, settled: what it held is free. */
  readonly onRemoved: (pending: PendingRecord) => void;
}

/** The way of one topic's records to the log. */
export interface TopicQueue {
  /** Puts a publication at the end of the queue. */
  add(pending: PendingRecord): void;
  /** Takes a settled publication out of the queue; one that is being sent stays until that ends. */
  remove(pending: PendingRecord): void;
  /** Settles at the first connection. */
  readonly ready: Promise<void>;
  /** Why records are not published at the moment, or not yet. */
  readonly failure: QueueFailure | undefined;
  /** Why the broker takes no records though it answers (`Rejections.fault`); they are sent all the same. */
  readonly rejection: string | undefined;
  /** Whether a further record had better be refused for the fault. A failure may also be a blip, which is waited for. */
  readonly failsFast: boolean;
  /** Ends the lane at once: nothing more is sent. What it holds is given up. */
  close(): Promise<void>;
}

/** Why a lane does not publish. */
export interface QueueFailure {
  readonly cause: "BROKER_AWAY" | "TOPIC_MISSING";
  readonly detail: string;
}

/** How long a topic may be missing before its records are refused. */
const TOPIC_MISSING_MS = 3_000;
/** A failure that is over sooner is not worth refusing records for. */
const FAIL_FAST_AFTER_MS = 1_000;

/**
 * A lane sends one batch after another by a produce session of its own and never two at once: a client's sequence numbers
 * may not survive that (docs/decisions/kafka-client.md).
 *
 * What makes it safe to send again: a session whose request may have reached the broker gets exactly the same batch once
 * more, which the broker then recognises by its sequence numbers. Wherever that cannot be kept up, the session is
 * replaced by a fresh one; a record may then be on the log twice, which deduplication absorbs, and none is lost.
 */
export function createTopicQueue(options: TopicQueueOptions): TopicQueue {
  const { adapter, topic, connection, publishTimeoutMs, log } = options;
  const brokers = connection.brokers.join(", ");
  const connected = Promise.withResolvers<void>();
  const stop = new AbortController();
  let waiting = new Set<PendingRecord>();
  let wake = Promise.withResolvers<void>();
  let session: ProduceSession | undefined;
  /** A batch that may have reached the broker through the present session, which must send it again as it is. */
  let retryBatch: Batch | undefined;
  let isUnreachable = false;
  /** Why publishing fails, by what the log was told; undefined where it was told that it works again. */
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
    if (reported !== cause) log.warn("Publishing fails and is tried again", { topic, reason: detail });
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
    if (reported !== undefined) log.info("Publishing works again", { topic });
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
        // Nothing to try it with: whether the fault is over shows at the next record, and until then by an admin's probe.
        failure = undefined;
        await wake.promise;
        continue;
      }
      // What comes in within this turn of the event loop shares the request: often those whom the last answer freed.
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
    return batch;
  }

  async function send(current: ProduceSession, batch: Batch): Promise<void> {
    const before = current.produceRequests;
    const records = [...batch.values()].flat();
    const fresh = new Set(records.filter(({ sent }) => !sent));
    // From now on a publication that is given up may be on the log, until the opposite is certain.
    for (const each of records) each.sent = true;
    options.telemetry.record("weir.publish.batch.size", { topic }, records.length);
    try {
      const sent = current.send(records.map(({ record }) => record));
      const response = await within(publishTimeoutMs, "Publishing", sent, stop.signal);
      handleResponses(batch, response.partitions, response.wasRetried ? new Set() : fresh);
    } catch (error) {
      // An attempt that was given up goes on by itself, and one that failed may still have a request to write. It must
      // not be able to, and only then is the count final. What was sent before may be sent again at any time.
      const isRetry = fresh.size === 0;
      if (error instanceof KafkaError || (!isRetry && current.produceRequests === before)) discardSession();
      if (current.produceRequests === before) for (const each of fresh) each.sent = false;
      handleSendError(batch, error);
    }
  }

  /** The broker answered: each partition has its own outcome. `fresh`: what no request before may have brought there. */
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
      // kafkajs leaves a partition out where its leader moves, during a retry, to a broker that has answered already.
      const error = response === undefined ? undefined : produceError(response.errorCode);
      const detail = `Kafka refuses records for ${topic} partition ${partition}: ${error?.name ?? "no answer for it"}`;
      // With an offset it was appended, whatever the error: a leader that gives way while it waits for its followers says that it is none.
      const isNotWritten = error?.written === "no" && response!.baseOffset < 0n;
      for (const each of records) {
        if (isNotWritten && fresh.has(each)) each.sent = false;
        if (error?.isRecordSpecific && records.length > 1) each.alone = true;
        else if (error?.rejection === "REJECTED") {
          const { message, isRecordSpecific } = rejections.add(error, each, detail);
          settleAsFailed(each, "REJECTED", message, isRecordSpecific);
        } else if (error?.rejection !== undefined)
          settleAsFailed(each, error.rejection, detail, error.isRecordSpecific);
        else if (error?.missing) rejectIfMissingTooLong(each, detail);
        toRequeue.push(each);
      }
      if (error?.rejection === undefined)
        problem = { cause: error?.missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail };
    }
    if (problem !== undefined) fail(problem.cause, problem.detail);
    else if (anyAcknowledged) recover();
    else failure = undefined;
    // Its sequence numbers have moved past what was not written.
    if (toRequeue.length > 0) discardSession();
    requeue(toRequeue);
  }

  function acknowledge(records: readonly PendingRecord[], partition: number, base: bigint): void {
    for (const [index, each] of records.entries()) {
      const position = { topic, partition, offset: base + BigInt(index) };
      if (base >= 0n) each.settle({ outcome: "acknowledged", position });
      else
        each.settle({
          outcome: "unknown",
          detail: "Kafka took the record for a repeat and did not say where it is",
        });
      options.onRemoved(each);
    }
  }

  /** There was no answer. */
  function handleSendError(batch: Batch, error: unknown): void {
    const records = [...batch.values()].flat();
    const missing = error instanceof TopicMissingError ? error : undefined;
    const detail = missing
      ? `topic ${topic} cannot be published to: ${errorText(error)}`
      : `Kafka does not take records for ${topic}: ${errorText(error)}`;
    fail(missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail);
    if (session !== undefined && records.some(({ settled }) => !settled)) {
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
      settleAsFailed(pending, "TOPIC_MISSING", detail);
  }

  /** Before all that waits, so that a partition's order stays. */
  function requeue(records: readonly PendingRecord[]): void {
    for (const each of records) if (each.settled) options.onRemoved(each);
    waiting = new Set([...records.filter(({ settled }) => !settled), ...waiting]);
  }

  const running = run();
  return {
    add(pending) {
      waiting.add(pending);
      wake.resolve();
      wake = Promise.withResolvers();
    },
    remove(pending) {
      if (waiting.delete(pending)) options.onRemoved(pending);
    },
    ready: connected.promise,
    get failure() {
      return failure;
    },
    get rejection() {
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
      wake.resolve();
      await running;
      discardSession();
      for (const pending of [...(retryBatch?.values() ?? []), ...waiting].flat()) {
        settleAsFailed(pending, "CLOSED", "the producer was closed");
        options.onRemoved(pending);
      }
      waiting.clear();
    },
  };
}
