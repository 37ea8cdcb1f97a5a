import { Code } from "@connectrpc/connect";

import { checkDecoded, type Limits } from "#core/cloudevents/admission.ts";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { isCloudEventsMediaType } from "#core/cloudevents/content-mode.ts";
import { encodedSize } from "#core/cloudevents/encoded-size.ts";
import { type CloudEvent } from "#core/event.ts";
import { idempotencyKeyOf, isDerivedKey } from "#core/idempotency-key.ts";
import { encodeKafkaBinary } from "#core/cloudevents/kafka-binary.ts";
import { partitionKey } from "#core/partition-key.ts";
import { type Violation } from "#core/reason.ts";
import { sourceIdIn, sourceName } from "#core/sources/name.ts";
import {
  type OutgoingRecord,
  type Producer,
  type PublishRejection,
  type PublishResult,
} from "#event-log/log.ts";
import { encodeRecord } from "#event-log/record.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Failure, failureOf } from "../rpc/errors.ts";
import { type Acceptance } from "../rpc/mappers.ts";
import { checkSource, type Publisher } from "./publisher.ts";
import { requestSpanToLink, type SentTrace, traceToStore } from "./trace-contexts.ts";

/** Options of {@link createAdmission}. */
export interface AdmissionOptions {
  readonly producer: Producer;
  readonly limits: Limits;
  /** The events topic and its partition count. */
  readonly topic: string;
  readonly partitions: number;
  /** The topic's record size limit. */
  readonly maxRecordBytes: number;
  /** Whether a source of inbound webhooks has this id. */
  readonly hasSource: (id: string) => boolean;
  readonly telemetry: Telemetry;
  /** The clock, in epoch milliseconds. */
  readonly now?: () => number;
}

/** An event as received over RPC or HTTP. */
export interface Submission {
  /** The result of decoding it. */
  readonly decoded: Decoded;
  /** Maps a violation's field to its path in the sender's request. */
  readonly path: (field: string) => string;
  readonly publisher: Publisher;
  readonly trace: SentTrace;
  readonly protocol: "rpc" | "http";
}

/** The outcome of a submission. */
export type Admitted =
  | { readonly ok: true; readonly acceptance: Acceptance }
  | {
      readonly ok: false;
      readonly failure: Failure;
      /** Why the event log did not acknowledge it. It can name the log's address. */
      readonly detail?: string;
    };

/** Validates and publishes events. Every protocol goes through it. */
export interface Admission {
  /** All violations for which the event would be rejected now. Empty if it would be published. */
  check(decoded: Decoded, publisher: Publisher): readonly Violation[];
  /**
   * Validates the event, publishes it, and waits for the log's acknowledgement. If the signal is aborted, a record
   * that was sent may be in the log (PUBLISH_OUTCOME_UNKNOWN), and an unsent one never will be (PRODUCER_UNAVAILABLE).
   */
  admit(submission: Submission, signal: AbortSignal): Promise<Admitted>;
  /**
   * Admits events concurrently, so that they share produce requests, and returns one outcome per index. If an event
   * does not fit in the producer's queue, later events with its key are rejected too, so that the key has no gap.
   */
  admitAll(submissions: readonly Submission[], signal: AbortSignal): Promise<readonly Admitted[]>;
  /**
   * Admits an event and resolves as soon as it is queued or rejected, so that the next one is ordered after it. Waits
   * while the queue is full.
   */
  enqueue(submission: Submission, signal: AbortSignal): Promise<Enqueued>;
}

/** An event that has been queued or rejected. */
export interface Enqueued {
  readonly admitted: Promise<Admitted>;
}

/** A valid event and its record. */
interface Prepared {
  readonly ok: true;
  readonly event: CloudEvent;
  readonly key: string;
  readonly acceptTime: number;
  readonly record: OutgoingRecord;
}

/** How long a sender should wait before retrying. */
const RETRY_AFTER_MS = 1_000;

/** Creates the admission. */
export function createAdmission(options: AdmissionOptions): Admission {
  const { producer, limits, topic, partitions, telemetry, now = Date.now } = options;

  /** Whether the event would make a provider's later request a duplicate. With a time, it has another identity. */
  const takesIdOfSource = ({ time, source }: CloudEvent, { principal }: Publisher): boolean => {
    const id = time === undefined ? sourceIdIn(source) : undefined;
    return id !== undefined && principal !== sourceName(id) && options.hasSource(id);
  };

  const check = (decoded: Decoded, publisher: Publisher): readonly Violation[] => {
    const violations = checkDecoded(decoded, now(), limits);
    if (!decoded.ok) return violations;
    const denial = checkSource(publisher, decoded.value.source);
    if (denial !== undefined) return [denial, ...violations];
    if (violations.length > 0) return violations;
    if (takesIdOfSource(decoded.value, publisher)) return [RESERVED_SOURCE];
    return recordSizeViolations(decoded.value, options.maxRecordBytes);
  };

  const prepare = (submission: Submission): Prepared | Extract<Admitted, { ok: false }> => {
    const { decoded, path, publisher, trace } = submission;
    const [violation, ...further] = check(decoded, publisher);
    if (violation !== undefined) return { ok: false, failure: failureOf([violation, ...further], path) };
    if (!decoded.ok) throw new Error("An undecodable event must have a violation.");
    const event = decoded.value;
    const acceptTime = now();
    const { principal } = publisher;
    const stored = traceToStore(trace, event);
    const { traceParent, traceState } = stored;
    const encoded = encodeRecord(
      {
        event,
        acceptTime,
        principal,
        traceParent,
        traceState,
        hasCopiedKey: hasCopiedKey(submission, event),
      },
      topic,
      partitions,
    );
    const requestSpan = requestSpanToLink(trace, stored);
    const record = requestSpan ? { ...encoded, requestSpan } : encoded;
    return { ok: true, event, key: partitionKey(event), acceptTime, record };
  };

  /** Records the outcomes of events from one protocol. */
  const measure = (protocol: Submission["protocol"], admitted: readonly Admitted[]): void => {
    const outcomes = new Map<"accepted" | Failure["reason"], number>();
    for (const each of admitted) {
      const outcome = each.ok ? "accepted" : each.failure.reason;
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
      if (each.ok) {
        telemetry.record("weir.ingest.event.size", { protocol }, encodedSize(each.acceptance.event));
      }
    }
    for (const [outcome, events] of outcomes) {
      telemetry.count("weir.ingest.events", { protocol, outcome }, events);
    }
  };

  /** Waits for the outcome of an event that was handed to the producer. */
  const conclude = async (
    { path }: Submission,
    { event, key, acceptTime }: Prepared,
    published: Promise<PublishResult> | PublishRejection,
  ): Promise<Admitted> => {
    const result = await published;
    if (result.outcome !== "acknowledged")
      return { ok: false, failure: failureOfPublish(result, path), detail: result.detail };
    const { position } = result;
    return { ok: true, acceptance: { event, partitionKey: key, position, acceptTime } };
  };

  /** Records and returns the outcome of a single event. */
  const measured = async (
    submission: Submission,
    admitted: Promise<Admitted> | Admitted,
  ): Promise<Admitted> => {
    const outcome = await admitted;
    measure(submission.protocol, [outcome]);
    return outcome;
  };

  return {
    check,
    admit(submission, signal) {
      const prepared = prepare(submission);
      if (!prepared.ok) return measured(submission, prepared);
      const published = producer.publish(prepared.record, signal);
      return measured(submission, conclude(submission, prepared, published));
    },
    async admitAll(submissions, signal) {
      const rejectedKeys = new Map<string, PublishRejection>();
      const admitted = await Promise.all(
        submissions.map((submission) => {
          const prepared = prepare(submission);
          if (!prepared.ok) return Promise.resolve(prepared);
          const { key, record } = prepared;
          const published = rejectedKeys.get(key) ?? producer.offer(record, signal);
          if (!(published instanceof Promise) && !isRecordSpecific(published))
            rejectedKeys.set(key, published);
          return conclude(submission, prepared, published);
        }),
      );
      const [first] = submissions;
      if (first !== undefined) {
        telemetry.record("weir.ingest.batch.size", { protocol: first.protocol }, submissions.length);
        measure(first.protocol, admitted);
      }
      return admitted;
    },
    async enqueue(submission, signal) {
      const prepared = prepare(submission);
      if (!prepared.ok) return { admitted: measured(submission, prepared) };
      for (;;) {
        const published = producer.offer(prepared.record, signal);
        if (published instanceof Promise || published.cause !== "QUEUE_FULL") {
          return { admitted: measured(submission, conclude(submission, prepared, published)) };
        }
        await producer.waitForCapacity();
      }
    },
  };
}

const RESERVED_SOURCE: Violation = {
  field: "source",
  reason: "INVALID_ATTRIBUTES",
  description:
    "Inbound webhooks have this source, and an event without a time could make one of them a duplicate. Add a time, or use another source.",
};

/** Keys are derived only by clients that publish over RPC, so one that arrives over HTTP has been copied. */
function hasCopiedKey({ decoded, protocol }: Submission, event: CloudEvent): boolean {
  if (protocol === "rpc") return decoded.hasCopiedKey === true;
  return event.time !== undefined && isDerivedKey(idempotencyKeyOf(event));
}

/** An allowance for Weir's own headers and the record framing. */
const RECORD_OVERHEAD = 4_096;

/**
 * Checks the record's size against the topic's limit. A binary-mode record of an event within the limits always fits.
 * But an event whose datacontenttype is a CloudEvents type is stored as JSON, which enlarges its data.
 */
function recordSizeViolations(event: CloudEvent, maxRecordBytes: number): Violation[] {
  if (event.datacontenttype === undefined || !isCloudEventsMediaType(event.datacontenttype)) return [];
  const actual = (encodeKafkaBinary(event).value?.byteLength ?? 0) + RECORD_OVERHEAD;
  if (actual <= maxRecordBytes) return [];
  const metadata = { limit: String(maxRecordBytes), actual: String(actual), unit: "bytes" };
  const description = `The event needs ${String(actual)} bytes in the event log, and the limit is ${String(maxRecordBytes)}. It is stored as JSON, because its datacontenttype is a CloudEvents type.`;
  return [{ field: "", reason: "TOO_LARGE", description, metadata }];
}

/** Whether the rejection concerns only this record, and so says nothing about later ones. */
function isRecordSpecific({ cause }: PublishRejection): boolean {
  return cause === "TOO_LARGE" || cause === "REJECTED";
}

function failureOfPublish(
  result: Exclude<PublishResult, { outcome: "acknowledged" }>,
  path: (field: string) => string,
): Failure {
  if (result.outcome === "unknown") {
    return {
      code: Code.Unavailable,
      reason: "PUBLISH_OUTCOME_UNKNOWN",
      message: `The event was sent to the event log but not acknowledged, so it is unknown whether it was written: ${result.detail}. Send it again: a duplicate with the same source, id and time is stored once.`,
      retryAfterMs: RETRY_AFTER_MS,
    };
  }
  const { cause, detail } = result;
  if (cause === "TOO_LARGE") {
    const description = `The event exceeds the event log's size limit: ${detail}.`;
    return failureOf([{ field: "", reason: "TOO_LARGE", description }], path);
  }
  const rejection = { code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE", metadata: { cause } } as const;
  // A permanent rejection by the log needs an operator. Retrying will not help.
  if (cause === "REJECTED") return { ...rejection, message: `Nothing was published: ${detail}.` };
  const message = `Nothing was published: ${detail}. Send the event again.`;
  return { ...rejection, message, retryAfterMs: RETRY_AFTER_MS };
}
