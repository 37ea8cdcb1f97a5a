import { BATCH_OVERHEAD, recordSize, SHARED_OVERHEAD } from "#core/record-size.ts";
import { type Logger } from "#runtime/log.ts";

import { createCancellationRegistry } from "./cancellation.ts";
import { type ProducerBackend } from "./sender.ts";
import { createTopicQueue, type TopicQueue } from "./topic-queue.ts";
import {
  type OutgoingRecord,
  type Producer,
  type ProducerOptions,
  type PublishRejection,
  type PublishResult,
} from "../log.ts";
import { renewed, finishAsFailed, type PendingRecord } from "./pending-record.ts";

/** The close deadline when a producer is disposed without calling `close`. */
const CLOSE_MS = 5_000;
/** How many records are offered before the set of unfinished ones is renewed. */
const RENEW_EVERY = 512;

/** Creates a producer that connects immediately and stays connected until it is closed. */
export function createQueuedProducer(
  backend: ProducerBackend,
  options: ProducerOptions,
  log: Logger,
): Producer {
  const {
    queueRecords = 8_192,
    queueBytes = 64 * 1024 * 1024,
    publishTimeoutMs = 10_000,
    telemetry,
  } = options;
  const queued = { records: 0, bytes: 0 };
  /** Unfinished records in insertion order, which is also deadline order. */
  let open = new Set<PendingRecord>();
  let offered = 0;
  let timer: NodeJS.Timeout | undefined;
  const cancellations = createCancellationRegistry<PendingRecord>((pending) => {
    end(pending, "CANCELLED", "the request was cancelled before the record was acknowledged");
  });
  let closing: Promise<void> | undefined;
  let drained = Promise.withResolvers<void>();
  let freed: PromiseWithResolvers<void> | undefined;

  const queues = new Map<string, TopicQueue>();
  const limits = new Map<string, number>();
  for (const { name: topic, maxMessageBytes: maxBatchBytes } of options.topics) {
    const sender = backend.createSender(topic, publishTimeoutMs);
    queues.set(topic, createTopicQueue({ sender, topic, maxBatchBytes, log, telemetry, onRemoved: left }));
    limits.set(topic, maxBatchBytes);
  }
  const gauges = [
    telemetry.observe("weir.producer.queue.records", () => [[{}, queued.records]]),
    telemetry.observe("weir.producer.queue.size", () => [[{}, queued.bytes]]),
  ];

  function left(pending: PendingRecord): void {
    queued.records -= 1;
    queued.bytes -= pending.bytes;
    if (queued.records === 0) drained.resolve();
    freed?.resolve();
    freed = undefined;
  }

  /** Returns a rejection if the record cannot be queued. */
  function findRejection(
    record: OutgoingRecord,
    bytes: number,
    signal: AbortSignal | undefined,
  ): PublishRejection | undefined {
    const queue = queues.get(record.topic);
    const limit = limits.get(record.topic) ?? 0;
    if (closing !== undefined) return rejected("CLOSED", "the producer is closed");
    if (signal?.aborted)
      return rejected("CANCELLED", "the request was cancelled before its record was queued");
    if (queue === undefined)
      return rejected("TOPIC_MISSING", `this producer is not configured for topic ${record.topic}`);
    if (!Number.isSafeInteger(record.timestamp))
      return rejected("REJECTED", "the record's timestamp is not an integer", true);
    const alone = bytes - SHARED_OVERHEAD + BATCH_OVERHEAD;
    if (alone > limit) {
      const detail = `the record is ${alone} bytes, but the limit for topic ${record.topic} is ${limit}`;
      return rejected("TOO_LARGE", detail, true);
    }
    if (queued.records >= queueRecords) {
      return rejected("QUEUE_FULL", `the publish queue is full (${queueRecords} records)`);
    }
    if (queued.bytes + bytes > queueBytes) {
      return rejected("QUEUE_FULL", `the publish queue is full (${queueBytes} bytes)`);
    }
    if (queue.failsFast && queue.failure) return rejected(queue.failure.cause, queue.failure.detail);
    return undefined;
  }

  function offer(record: OutgoingRecord, signal?: AbortSignal): Promise<PublishResult> | PublishRejection {
    const bytes = recordSize(record) + SHARED_OVERHEAD;
    const rejection = findRejection(record, bytes, signal);
    if (rejection !== undefined) return rejection;
    const queue = queues.get(record.topic)!;
    queued.records += 1;
    queued.bytes += bytes;
    const { promise, resolve } = Promise.withResolvers<PublishResult>();
    const pending: PendingRecord = {
      record,
      bytes,
      since: performance.now(),
      sent: false,
      alone: false,
      isFinished: false,
      finish(result) {
        if (pending.isFinished) return;
        pending.isFinished = true;
        open.delete(pending);
        if (signal !== undefined) cancellations.remove(signal, pending);
        count(record, result);
        if (result.outcome === "acknowledged") {
          const seconds = (performance.now() - pending.since) / 1_000;
          telemetry.record("weir.publish.duration", { topic: record.topic }, seconds);
        }
        resolve(result);
      },
    };
    offered += 1;
    if (offered % RENEW_EVERY === 0) open = renewed(open);
    open.add(pending);
    if (signal !== undefined) cancellations.add(signal, pending);
    timer ??= setTimeout(expire, publishTimeoutMs);
    queue.add(pending);
    return promise;
  }

  function end(
    pending: PendingRecord,
    cause: "BROKER_AWAY" | "TOPIC_MISSING" | "CANCELLED",
    detail: string,
  ): void {
    finishAsFailed(pending, cause, detail);
    queues.get(pending.record.topic)!.remove(pending);
  }

  function expire(): void {
    timer = undefined;
    for (const pending of open) {
      const left = pending.since + publishTimeoutMs - performance.now();
      if (left > 0) {
        timer = setTimeout(expire, left);
        return;
      }
      const failure = queues.get(pending.record.topic)!.failure;
      const reason = failure?.detail ?? `${backend.name} is slow to acknowledge`;
      end(
        pending,
        failure?.cause ?? "BROKER_AWAY",
        `not acknowledged within ${publishTimeoutMs} ms: ${reason}`,
      );
    }
  }

  function count({ topic }: OutgoingRecord, { outcome }: PublishResult): void {
    telemetry.count("weir.publish.records", { topic: queues.has(topic) ? topic : "other", outcome });
  }

  async function close(deadlineMs: number): Promise<void> {
    if (queued.records > 0) {
      let deadline: NodeJS.Timeout | undefined;
      const late = new Promise<void>((resolve) => (deadline = setTimeout(resolve, deadlineMs)));
      await Promise.race([drained.promise, late]);
      clearTimeout(deadline);
    }
    await Promise.all(Array.from(queues.values(), (queue) => queue.close()));
    clearTimeout(timer);
    for (const gauge of gauges) gauge[Symbol.dispose]();
  }

  return {
    publish(record, signal) {
      const result = offer(record, signal);
      if (result instanceof Promise) return result;
      count(record, result);
      return Promise.resolve(result);
    },
    offer,
    waitForCapacity() {
      freed ??= Promise.withResolvers();
      return freed.promise;
    },
    ready: Promise.all(Array.from(queues.values(), ({ ready }) => ready)).then(() => {}),
    get unhealthyReason() {
      for (const { failure, rejectionReason } of queues.values()) {
        const detail = failure?.detail ?? rejectionReason;
        if (detail !== undefined) return detail;
      }
      return undefined;
    },
    get queued() {
      return { ...queued };
    },
    close(deadlineMs) {
      drained = Promise.withResolvers();
      closing ??= close(deadlineMs);
      return closing;
    },
    [Symbol.asyncDispose]() {
      return this.close(CLOSE_MS);
    },
  };
}

function rejected(
  cause: PublishRejection["cause"],
  detail: string,
  isRecordSpecific = false,
): PublishRejection {
  return { outcome: "refused", cause, isRecordSpecific, detail };
}
