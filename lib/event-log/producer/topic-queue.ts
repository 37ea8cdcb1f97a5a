import { setImmediate as turn, setTimeout as sleep } from "node:timers/promises";

import { createBatchPacer } from "#runtime/batch-pacer.ts";
import { type Logger } from "#runtime/log.ts";
import { takePriority } from "#runtime/priority.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { errorText, publicErrorText } from "../errors.ts";
import { backoff, pause } from "../waiting.ts";
import { type Batch, renewed, finishAsFailed, nextBatch, type PendingRecord } from "./pending-record.ts";
import { type Sender, type SendFailure } from "./sender.ts";

/** Options for a topic queue. */
export interface TopicQueueOptions {
  readonly sender: Sender;
  readonly topic: string;
  readonly log: Logger;
  /** The largest record batch that the topic accepts. */
  readonly maxBatchBytes: number;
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
  readonly failure: SendFailure | undefined;
  /** Why a reachable log is rejecting every record. Records are still sent. */
  readonly rejectionReason: string | undefined;
  /** Whether new records should be rejected immediately because of `failure`. Brief failures and leader changes are waited out. */
  readonly failsFast: boolean;
  /** Stops sending immediately and fails all queued records. */
  close(): Promise<void>;
}

/** Failures shorter than this do not cause new records to be rejected. */
const FAIL_FAST_AFTER_MS = 1_000;

/** Creates a queue that sends one batch at a time, which keeps each partition in order. */
export function createTopicQueue(options: TopicQueueOptions): TopicQueue {
  const { sender, topic, log } = options;
  const connected = Promise.withResolvers<void>();
  const stop = new AbortController();
  const pacer = sender.hasCostlyBatches ? createBatchPacer() : undefined;
  let waiting = new Set<PendingRecord>();
  /** Set while the queue is idle. */
  let wake: PromiseWithResolvers<void> | undefined;
  /** A batch that may be in the log, and must be resent unchanged. */
  let retryBatch: Batch | undefined;
  let isUnreachable = false;
  /** The failure cause that was last logged, or undefined once recovery has been logged. */
  let reported: SendFailure["cause"] | undefined;
  let failure: (SendFailure & { readonly since: number; readonly failures: number }) | undefined = {
    cause: "BROKER_AWAY",
    detail: `${sender.destination} is not connected yet`,
    since: performance.now(),
    failures: 0,
  };

  function fail({ cause, detail, error, isLeaderChange = false }: SendFailure): void {
    if (stop.signal.aborted) return;
    if (reported !== cause)
      log.warn("Publishing failed; retrying", {
        topic,
        reason: detail,
        ...(error !== undefined && { cause: errorText(error) }),
      });
    reported = cause;
    const isFirst = failure === undefined || failure.failures === 0;
    failure = {
      cause,
      detail,
      isLeaderChange,
      since: isFirst ? performance.now() : failure!.since,
      failures: (failure?.failures ?? 0) + 1,
    };
  }

  function recover(): void {
    if (reported !== undefined) log.info("Publishing recovered", { topic });
    reported = undefined;
    failure = undefined;
  }

  async function connect(): Promise<void> {
    try {
      await sender.connect(stop.signal);
      isUnreachable = false;
      connected.resolve();
      if (failure?.failures === 0) failure = undefined;
    } catch (error) {
      isUnreachable = true;
      const detail =
        sender.describeUnreachable?.(error) ??
        `${sender.destination} cannot be reached: ${publicErrorText(error)}`;
      fail({ cause: "BROKER_AWAY", detail, error });
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      if (!sender.isConnected) {
        await connect();
        if (!sender.isConnected) await pause(backoff(failure?.failures ?? 1, 250, 2_000), stop.signal);
        continue;
      }
      if (retryBatch === undefined && waiting.size === 0) {
        // With nothing to send, recovery cannot be observed. The admin probe reports health until the next record.
        failure = undefined;
        wake = Promise.withResolvers();
        await wake.promise;
        continue;
      }
      const delayMs = pacer?.delayAt(performance.now()) ?? 0;
      if (delayMs > 0) await sleep(Math.ceil(delayMs));
      await sendNext();
      pacer?.endAt(performance.now(), waiting.size > 0);
      if (failure !== undefined) await pause(backoff(failure.failures, 100, 1_000), stop.signal);
    }
  }

  async function sendNext(): Promise<void> {
    using _ = takePriority();
    // Yield so that records added in this event loop turn, often by callers just acknowledged, share the request.
    await turn();
    const batch = retryBatch ?? takeBatch();
    retryBatch = undefined;
    if (batch.size > 0) await send(batch);
  }

  function takeBatch(): Batch {
    const batch = nextBatch(waiting, options.maxBatchBytes);
    for (const records of batch.values()) for (const each of records) waiting.delete(each);
    waiting = renewed(waiting);
    return batch;
  }

  async function send(batch: Batch): Promise<void> {
    const records = [...batch.values()].flat();
    const fresh = new Set(records.filter(({ sent }) => !sent));
    // From here on, assume that these records may be in the log unless proven otherwise.
    for (const each of records) each.sent = true;
    options.telemetry.record("weir.publish.batch.size", { topic }, records.length);
    const result = await sender.send(batch, fresh, stop.signal);
    for (const [partition, base] of result.written ?? []) acknowledge(batch.get(partition)!, partition, base);
    if (result.failure !== undefined) fail(result.failure);
    else if (result.written?.size) recover();
    else failure = undefined;
    if (result.mustResend === true) retryBatch = batch;
    else requeue(records);
  }

  function acknowledge(records: readonly PendingRecord[], partition: number, base: bigint): void {
    for (const [index, each] of records.entries()) {
      const position = { topic, partition, offset: base + BigInt(index) };
      if (base >= 0n) each.finish({ outcome: "acknowledged", position });
      else
        each.finish({
          outcome: "unknown",
          detail: "the log treated the record as a duplicate and did not return its offset",
        });
    }
  }

  /** Frees the capacity of the finished records, and requeues the others at the front to preserve partition order. */
  function requeue(records: readonly PendingRecord[]): void {
    for (const each of records) if (each.isFinished) options.onRemoved(each);
    const unfinished = records.filter(({ isFinished }) => !isFinished);
    if (unfinished.length > 0) waiting = new Set([...unfinished, ...waiting]);
  }

  const running = run();
  return {
    add(pending) {
      waiting.add(pending);
      pacer?.add(1);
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
      return sender.rejectionReason;
    },
    get failsFast() {
      return (
        failure !== undefined &&
        failure.failures > 0 &&
        failure.isLeaderChange !== true &&
        (isUnreachable || performance.now() - failure.since > FAIL_FAST_AFTER_MS)
      );
    },
    async close() {
      stop.abort();
      wake?.resolve();
      await running;
      sender.disconnect();
      for (const pending of [...(retryBatch?.values() ?? []), ...waiting].flat()) {
        finishAsFailed(pending, "CLOSED", "the producer was closed");
        options.onRemoved(pending);
      }
      waiting.clear();
    },
  };
}
