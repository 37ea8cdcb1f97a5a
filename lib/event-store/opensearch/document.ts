import { isUtf8 } from "node:buffer";
import { hash } from "node:crypto";

import { floorMicros, parseTimestamp, toMicros } from "#core/encoding/timestamp.ts";
import { occurredAt } from "#core/event-time.ts";
import { type EventSummary, type StoredEvent } from "#core/event.ts";
import { hasSeverityByLevel, storedSeverityOf } from "#core/search/severity.ts";
import { tagsOf } from "#core/search/tags.ts";
import { type EventRecord } from "#core/store/lookup.ts";
import { type FullKey } from "#core/store/writer.ts";
import { tenantOf } from "#core/tenants/tenant.ts";

import { indexedTerms } from "./filter/terms.ts";

/** A document's `_source`. Only {@link toStoredEvent} and {@link payloadOf} need more than `attributes`. */
export interface Source {
  /** {@link Attributes} in JSON. */
  readonly attributes: string;
  /** The payload, if it is UTF-8. Text compresses better than Base64. */
  readonly text?: string;
  readonly base64?: string;
}

/** An event with what the store knows about it. Times are in microseconds since 1970. */
export interface Document {
  readonly stored: StoredEvent;
  readonly storedAt: bigint;
  /** See {@link logOf}. */
  readonly log: bigint;
}

/** A stored format. Numbers that a double cannot hold are text. */
interface Attributes {
  readonly id: string;
  readonly source: string;
  readonly type: string;
  readonly subject: string | undefined;
  readonly time: string | undefined;
  readonly datacontenttype: string | undefined;
  readonly dataschema: string | undefined;
  readonly extensions: readonly (readonly [name: string, value: string])[];
  readonly protoType: string | undefined;
  readonly dataSize: number;
  readonly acceptTime: number;
  /** For the worker that adopts the document, and creates its deliveries. */
  readonly ageFrom: number | undefined;
  readonly principal: string;
  readonly traceParent: string | undefined;
  readonly traceState: string | undefined;
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
  readonly log: string;
  readonly storedAt: string;
  readonly eraseTime: number | undefined;
  /** Set if the field `severity` has the number of a level such as WARNING. Without this, such an event has no severity. */
  readonly hasSeverityByLevel: true | undefined;
}

/** The `_id` of an event. It begins with the time, so that recent ids are close together in the index. */
export function documentId({ occurredAt: time, source, eventId }: FullKey): string {
  const id = Buffer.allocUnsafe(24);
  id.writeBigInt64BE(time);
  hash("sha256", `${source.length}:${source}${eventId}`, "buffer").copy(id, 8, 0, 16);
  return id.toString("base64url");
}

/** The value of the field `log` for a checkpoint's `logSince`, which is PostgreSQL's text for a time. */
export function logOf(logSince: string): bigint {
  if (logSince === "-infinity") return 0n;
  const time = parseTimestamp(logSince.replace(" ", "T").replace(/[+-]\d\d$/, "$&:00"));
  if (time === undefined)
    throw new Error(`Cannot read the time ${logSince}. Set PostgreSQL's DateStyle to ISO.`);
  return toMicros(time);
}

/** Encodes a document as one line of JSON, with every field of the mapping. */
export function encodeDocument({ stored, storedAt, log }: Document): string {
  const { event, position, acceptTime } = stored;
  const { id, source, type, subject, data } = event;
  const time = occurredAt(stored);
  const attributes: Attributes = {
    id,
    source,
    type,
    subject,
    time: event.time?.text,
    datacontenttype: event.datacontenttype,
    dataschema: event.dataschema,
    extensions: [...event.extensions].toSorted(([a], [b]) => (a < b ? -1 : 1)),
    protoType: data?.protoType,
    dataSize: data?.bytes.byteLength ?? 0,
    acceptTime,
    ageFrom: stored.ageFrom,
    principal: stored.principal,
    traceParent: stored.traceParent,
    traceState: stored.traceState,
    topic: position.topic,
    partition: position.partition,
    offset: String(position.offset),
    log: String(log),
    storedAt: String(storedAt),
    eraseTime: stored.eraseTime,
    hasSeverityByLevel: (!stored.hasNoSeverity && hasSeverityByLevel(event)) || undefined,
  };
  const payload = data && Buffer.from(data.bytes.buffer, data.bytes.byteOffset, data.bytes.byteLength);
  return JSON.stringify({
    time: String(time),
    second: Number(floorMicros(time, 1_000_000n) / 1_000_000n),
    receive_time: acceptTime,
    stored_at: attributes.storedAt,
    topic: position.topic,
    log: attributes.log,
    partition: position.partition,
    offset: attributes.offset,
    source,
    id,
    type,
    tenant: tenantOf(event),
    severity: storedSeverityOf(stored),
    data_size: attributes.dataSize,
    subject,
    tags: tagsOf(event),
    ext: attributes.extensions.map(([name, value]) => `${name}=${value}`),
    ...indexedTerms(stored),
    attributes: JSON.stringify(attributes),
    ...(payload && (isUtf8(payload) ? { text: payload.toString() } : { base64: payload.toString("base64") })),
  });
}

/** The inverse of {@link encodeDocument}. */
export function toDocument(source: Source): Document {
  const attributes = JSON.parse(source.attributes) as Attributes;
  const { event, ...metadata } = withoutPayload(attributes);
  const bytes = payloadOf(source);
  const data = bytes && { bytes, protoType: attributes.protoType };
  return {
    stored: { event: { ...event, data }, ...metadata },
    storedAt: BigInt(attributes.storedAt),
    log: BigInt(attributes.log),
  };
}

/** The event, exactly as it was stored. */
export function toStoredEvent(source: Source): StoredEvent {
  return toDocument(source).stored;
}

/** The event without its payload, and when it was stored. */
export function toRecord(source: Source): EventRecord {
  const attributes = JSON.parse(source.attributes) as Attributes;
  const stored = withoutPayload(attributes);
  const severity = storedSeverityOf(stored);
  const tags = tagsOf({ ...stored.event, data: undefined });
  return {
    event: { ...stored, dataSize: attributes.dataSize, severity, tags },
    eventTime: occurredAt(stored),
    storedAt: BigInt(attributes.storedAt),
  };
}

/** The payload's exact bytes; undefined if the event has none. */
export function payloadOf({ text, base64 }: Omit<Source, "attributes">): Uint8Array | undefined {
  if (text !== undefined) return new TextEncoder().encode(text);
  return base64 === undefined ? undefined : Uint8Array.from(Buffer.from(base64, "base64"));
}

function withoutPayload(attributes: Attributes): Omit<EventSummary, "dataSize" | "severity" | "tags"> {
  const { id, source, type, subject, time, datacontenttype, dataschema, topic, partition } = attributes;
  const extensions = new Map(attributes.extensions);
  return {
    event: {
      id,
      source,
      type,
      subject,
      time: time === undefined ? undefined : parseTimestamp(time),
      datacontenttype,
      dataschema,
      extensions,
    },
    acceptTime: attributes.acceptTime,
    ...(attributes.ageFrom !== undefined && { ageFrom: attributes.ageFrom }),
    principal: attributes.principal,
    traceParent: attributes.traceParent,
    traceState: attributes.traceState,
    position: { topic, partition, offset: BigInt(attributes.offset) },
    ...(attributes.eraseTime !== undefined && { eraseTime: attributes.eraseTime }),
    ...(!attributes.hasSeverityByLevel && hasSeverityByLevel({ extensions }) && { hasNoSeverity: true }),
  };
}
