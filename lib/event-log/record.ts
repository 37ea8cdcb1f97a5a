import { ACCEPT_TIME, acceptTimeOf, AGE_FROM, ageFromOf, formatAcceptTime } from "#core/accept-time.ts";
import { type AcceptedEvent, type StoredEvent } from "#core/event.ts";
import { reject } from "#core/violations.ts";
import { decodeKafkaBinding, encodeKafkaBinary } from "#core/cloudevents/kafka-binary.ts";
import { partitionForKey, partitionKey } from "#core/partition-key.ts";
import { type Result } from "#core/reason.ts";
import { decodeUtf8, encodeUtf8 } from "#core/encoding/utf8.ts";
import { type TraceContext, traceContextOf } from "#runtime/telemetry/trace-context.ts";

import { type OutgoingHeader, type OutgoingRecord, type ReceivedRecord, type RecordContent } from "./log.ts";

const PRINCIPAL = "weir-principal";
const COPIED_KEY = "weir-copied-key";
const TRACE_PARENT = "traceparent";
const TRACE_STATE = "tracestate";

/**
 * Encodes an accepted event for either log, in the binary mode of the CloudEvents Kafka binding. The key and partition come from
 * lib/core/partition-key.ts, the timestamp is the accept time, and Weir's metadata goes in extra headers.
 */
export function encodeRecord(accepted: AcceptedEvent, topic: string, partitions: number): OutgoingRecord {
  const { event, acceptTime, ageFrom, principal, traceParent, traceState } = accepted;
  const key = encodeUtf8(partitionKey(event));
  const { headers, value } = encodeKafkaBinary(event);
  headers.push([PRINCIPAL, principal], [ACCEPT_TIME, formatAcceptTime(acceptTime)]);
  if (ageFrom !== undefined) headers.push([AGE_FROM, new Date(ageFrom).toISOString()]);
  if (accepted.hasCopiedKey) headers.push([COPIED_KEY, "true"]);
  if (traceParent !== undefined) headers.push([TRACE_PARENT, traceParent]);
  if (traceState !== undefined) headers.push([TRACE_STATE, traceState]);
  return { topic, partition: partitionForKey(key, partitions), key, value, headers, timestamp: acceptTime };
}

/**
 * Decodes a record from any producer. Never throws. Without Weir's headers, the principal is "" and the accept time is
 * the record's timestamp. The payload may share memory with the record.
 */
export function decodeRecord(record: ReceivedRecord): Result<StoredEvent> {
  try {
    const { topic, partition, offset, headers, timestamp } = record;
    const content = { headers, value: record.value };
    const decoded = decodeKafkaBinding(content);
    if (!decoded.ok) return decoded;
    const { traceParent, traceState } = traceContextOfRecord(content);
    const value: StoredEvent = {
      event: decoded.value,
      acceptTime: acceptTimeOf(headers) ?? timestamp,
      principal: principalOf(content) ?? "",
      traceParent,
      traceState,
      position: { topic, partition, offset },
    };
    const ageFrom = ageFromOf(headers);
    const aged = ageFrom === undefined ? value : { ...value, ageFrom };
    return { ok: true, value: text(headers, COPIED_KEY) === "true" ? { ...aged, hasCopiedKey: true } : aged };
  } catch (error) {
    // A throw is a codec bug, and it must not block the partition.
    return reject(
      "",
      "DECODER_FAULT",
      `The decoder failed: ${error instanceof Error ? error.message : String(error)}`,
    );
  }
}

/** Returns a copy of the record with its trace context replaced. */
export function withTraceContext(record: OutgoingRecord, context: TraceContext): OutgoingRecord {
  const others = record.headers.filter(([name]) => name !== TRACE_PARENT && name !== TRACE_STATE);
  const { traceParent, traceState } = context;
  const headers = [...others, ...optional(TRACE_PARENT, traceParent), ...optional(TRACE_STATE, traceState)];
  return { ...record, headers };
}

/** Returns a record's trace context. An invalid traceparent is treated as absent. */
export function traceContextOfRecord({ headers }: Pick<RecordContent, "headers">): TraceContext {
  return traceContextOf((name) => text(headers, name));
}

/**
 * Returns the token subject of whoever sent the record through Weir, even if it is not a valid event. A value with
 * control characters is treated as absent: no subject has them, and a NUL would keep PostgreSQL from storing the event.
 */
export function principalOf({ headers }: Pick<RecordContent, "headers">): string | undefined {
  const principal = text(headers, PRINCIPAL);
  return principal === undefined || /\p{Cc}/u.test(principal) ? undefined : principal;
}

function optional(name: string, value: string | undefined): OutgoingHeader[] {
  return value === undefined ? [] : [[name, value]];
}

function text(headers: readonly OutgoingHeader[], name: string): string | undefined {
  const value = headers.find(([other]) => other === name)?.[1];
  return value instanceof Uint8Array ? decodeUtf8(value) : (value ?? undefined);
}
