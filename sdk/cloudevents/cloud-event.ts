import { create } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { isJsonMediaType } from "../../lib/core/cloudevents/media-type.ts";
import { parseTimestamp } from "../../lib/core/encoding/timestamp.ts";
import { IDEMPOTENCY_KEY_EXTENSION } from "../../lib/core/idempotency-key.ts";
import { checkKeys } from "../checks.ts";
import { type CloudEvent, CloudEventSchema } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { isInstant, type TemporalTime, toTimestamp } from "../instant.ts";
import { encodeData } from "../schemas/data.ts";
import { lossOf, rejectLosses, stringifyData } from "../schemas/json.ts";
import { checkSchemaOptions, SCHEMA_KEYS, type SchemaOptions } from "../schemas/schema.ts";
import { type ReceivedEvent, withCause } from "./received-event.ts";
import type { TypedEvent } from "./typed-event.ts";
import { withGivenTime } from "./copied-key.ts";

/** The value of an extension attribute: text, a 32-bit integer, a boolean, a time or bytes. */
export type ExtensionValue = string | number | boolean | Date | TemporalTime | Uint8Array;

/**
 * The attributes and payload of an event. Weir requires id, source, type and time; none of them is filled in for you.
 */
export interface CloudEventInit {
  /**
   * Identifies the event within its source. Events with the same source, id and time are duplicates and are stored
   * once.
   */
  readonly id: string;
  /** Where the event happened, as a URI reference such as "/shop/checkout". */
  readonly source: string;
  /** What happened, such as "com.acme.order.placed". */
  readonly type: string;
  /** When the event happened: a Date, a Temporal.Instant or ZonedDateTime, or an RFC 3339 string. It is sent in UTC. */
  readonly time: Date | TemporalTime | string;
  /**
   * The entity that the event is about, within the source. Events with the same source and subject stay in order in the
   * event log. Handlers see this order only in an ordered subscription.
   */
  readonly subject?: string | undefined;
  /** The media type of data, such as "application/json". */
  readonly datacontenttype?: string | undefined;
  /** The schema that data adheres to, an absolute URI. */
  readonly dataschema?: string | undefined;
  /**
   * The payload. Bytes and text (as UTF-8) are kept byte for byte. Any other value is sent as JSON, and datacontenttype
   * then defaults to "application/json".
   */
  readonly data?: Uint8Array | string | object | number | boolean | null | undefined;
  /**
   * Deduplicates the event if your code publishes it twice. Events with the same source, tenant and key are stored and
   * delivered once, whatever their id and time. The key has 1 to 256 bytes, such as "order-17-paid", and sets the
   * extension `weiridempotencykey`.
   */
  readonly idempotencyKey?: string | undefined;
  /**
   * The event that caused this event. Weir links the two events in a chain. This property sets the extensions
   * `causationid`, `weircausationsource` and `correlationid`, so whoever reads this event sees the source and id of its
   * cause.
   */
  readonly causedBy?: ReceivedEvent | undefined;
  /** Extension attributes by name, such as `{ severitytext: "WARN", tags: "eu,retail" }`. */
  readonly extensions?: Readonly<Record<string, ExtensionValue>> | undefined;
}

const STANDARD_ATTRIBUTES = [
  "id",
  "source",
  "specversion",
  "type",
  "subject",
  "time",
  "datacontenttype",
  "dataschema",
  "data",
];

/** The keys of {@link CloudEventInit}. */
export const EVENT_KEYS: readonly string[] = [
  "id",
  "source",
  "type",
  "time",
  "subject",
  "datacontenttype",
  "dataschema",
  "data",
  "idempotencyKey",
  "causedBy",
  "extensions",
];

type Attribute = CloudEvent["attributes"][string]["attr"];

/**
 * Builds the event message to pass to `ingest.createEvent`. With `Events` or `schemas`, `type` and `data` must match
 * the declared event types. Prefer `publish`, which takes a plain object, fills in its id and time, and retries.
 *
 * Throws a TypeError that names the attribute if the message cannot carry a value: an invalid time, a number that is not
 * a 32-bit integer, text with a lone surrogate, or an extension named after a standard CloudEvents attribute. An unknown
 * key is a TypeError too. The server validates everything else.
 *
 * @example
 * ```ts
 * const event = cloudEvent({
 *   id: "order-17",
 *   source: "/shop",
 *   type: "com.acme.order.placed",
 *   time: new Date(),
 *   data: { amount: 120 },
 * });
 * ```
 */
export function cloudEvent<Events = unknown>(init: NoInfer<TypedEvent<Events, CloudEventInit>>): CloudEvent;
/** Throws a TypeError with the path of the invalid field if the data does not match its schema. */
export function cloudEvent<Events>(
  init: NoInfer<TypedEvent<Events, CloudEventInit>>,
  options: SchemaOptions<Events> | undefined,
): CloudEvent;
/** Without `Events`, `type` and `data` are not checked. */
export function cloudEvent(init: CloudEventInit): CloudEvent;
export function cloudEvent(init: CloudEventInit, options?: SchemaOptions): CloudEvent {
  checkKeys(init, EVENT_KEYS);
  return withGivenTime(buildMessage(init, options));
}

/** Like `cloudEvent`, for callers that check the event's keys themselves. */
export function buildMessage(init: CloudEventInit, options?: SchemaOptions): CloudEvent {
  // `inits.map(cloudEvent)` passes an index.
  if (typeof options === "object") checkKeys(options, SCHEMA_KEYS);
  checkSchemaOptions(options ?? {});
  const { data, datacontenttype } = encodePayload(encodeData(init, options));
  const attributes: [name: string, value: { attr: Attribute }][] = [
    ["time", { attr: timeAttribute(init.time) }],
  ];
  for (const name of ["subject", "datacontenttype"] as const) {
    const value = name === "subject" ? init.subject : datacontenttype;
    if (value !== undefined) attributes.push([name, { attr: textAttribute(name, value) }]);
  }
  if (init.dataschema !== undefined) {
    attributes.push([
      "dataschema",
      { attr: { case: "ceUri", value: wellFormed("dataschema", init.dataschema) } },
    ]);
  }
  for (const [name, value] of Object.entries(withCause(init.extensions, init.causedBy))) {
    if (STANDARD_ATTRIBUTES.includes(name))
      throw new TypeError(`${name} is a standard attribute: set it outside extensions`);
    attributes.push([name, { attr: extensionAttribute(name, value) }]);
  }
  if (init.idempotencyKey !== undefined) {
    if (typeof init.idempotencyKey !== "string") throw new TypeError("idempotencyKey must be a string");
    if ((init.extensions?.[IDEMPOTENCY_KEY_EXTENSION] ?? init.idempotencyKey) !== init.idempotencyKey)
      throw new TypeError(
        `The idempotency key and the extension ${IDEMPOTENCY_KEY_EXTENSION} differ: set only one of them`,
      );
    attributes.push([
      IDEMPOTENCY_KEY_EXTENSION,
      { attr: textAttribute("idempotencyKey", init.idempotencyKey) },
    ]);
  }
  return create(CloudEventSchema, {
    id: wellFormed("id", init.id),
    source: wellFormed("source", init.source),
    specVersion: "1.0",
    type: wellFormed("type", init.type),
    attributes: Object.fromEntries(attributes),
    data: dataField(data),
  });
}

function timeAttribute(time: CloudEventInit["time"]): Attribute {
  if (isInstant(time)) return instantAttribute("time", time);
  if (typeof time !== "string")
    throw new TypeError("time must be a Date, a Temporal.Instant or ZonedDateTime, or an RFC 3339 string");
  const parsed = parseTimestamp(time);
  if (parsed === undefined) {
    throw new TypeError(
      `time must be an RFC 3339 date and time, such as "2026-11-01T09:30:00Z", not "${time}"`,
    );
  }
  const { seconds, nanos } = parsed;
  return { case: "ceTimestamp", value: create(TimestampSchema, { seconds: BigInt(seconds), nanos }) };
}

function instantAttribute(name: string, instant: Date | TemporalTime): Attribute {
  const value = toTimestamp(instant);
  if (value === undefined) throw new TypeError(`${name} is an invalid Date`);
  return { case: "ceTimestamp", value };
}

function textAttribute(name: string, value: string): Attribute {
  return { case: "ceString", value: wellFormed(name, value) };
}

function extensionAttribute(name: string, value: ExtensionValue): Attribute {
  if (typeof value === "string") return textAttribute(name, value);
  if (typeof value === "boolean") return { case: "ceBoolean", value };
  if (isInstant(value)) return instantAttribute(name, value);
  if (value instanceof Uint8Array) return { case: "ceBytes", value };
  if (Number.isInteger(value) && value === (value | 0)) return { case: "ceInteger", value };
  throw new TypeError(
    `${name} must be text, a 32-bit integer, a boolean, a Date, a Temporal.Instant or ZonedDateTime, or bytes, not ${String(value)}`,
  );
}

function encodePayload({ data, datacontenttype }: CloudEventInit): {
  data: Uint8Array | string | undefined;
  datacontenttype: string | undefined;
} {
  if (data === undefined || typeof data === "string") return { data, datacontenttype };
  if (data instanceof Uint8Array) return { data, datacontenttype };
  if (data instanceof ArrayBuffer) return { data: new Uint8Array(data), datacontenttype };
  if (ArrayBuffer.isView(data))
    return { data: new Uint8Array(data.buffer, data.byteOffset, data.byteLength), datacontenttype };
  if (datacontenttype !== undefined && !isJsonMediaType(datacontenttype))
    throw new TypeError(
      `data must be a string or bytes, because "${datacontenttype}" is not a JSON media type`,
    );
  // JSON.stringify would silently turn these into {} or nothing.
  if (typeof data === "function" || [Map, Set, Promise, Blob].some((kind) => data instanceof kind))
    throw new TypeError(
      `data must be a string, bytes or a JSON value, but it is ${lossOf(data) ?? "none of these"}`,
    );
  const losses: string[] = [];
  const json = stringifyData(data, losses);
  rejectLosses(losses);
  return { data: json, datacontenttype: datacontenttype ?? "application/json" };
}

function dataField(data: Uint8Array | string | undefined): CloudEvent["data"] {
  if (data === undefined) return { case: undefined };
  if (typeof data === "string") return { case: "textData", value: wellFormed("data", data) };
  return { case: "binaryData", value: data };
}

function wellFormed(name: string, text: string): string {
  if (!text.isWellFormed())
    throw new TypeError(`${name} contains a lone surrogate, which cannot be encoded as UTF-8`);
  return text;
}
