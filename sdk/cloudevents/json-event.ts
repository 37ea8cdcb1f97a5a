import { create } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { attributesOf } from "../../lib/core/cloudevents/attributes.ts";
import { encodeBase64 } from "../../lib/core/encoding/base64.ts";
import { decodeEventMessage } from "../../lib/core/cloudevents/event-message.ts";
import { type CloudEvent as DecodedEvent } from "../../lib/core/event.ts";
import { createViolationCollector } from "../../lib/core/violations.ts";
import { decodeStructuredJson, toStructuredJson } from "../../lib/core/cloudevents/structured-json.ts";
import { timestampFrom } from "../../lib/core/encoding/timestamp.ts";
import { type Violation } from "../rpc/error.ts";
import {
  type CloudEvent,
  type CloudEvent_CloudEventAttributeValue as AttributeValue,
  CloudEventSchema,
} from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { withGivenTime } from "./copied-key.ts";

/** A parsed event, or every violation that makes it invalid. */
export type ParsedEvent =
  | { readonly event: CloudEvent; readonly violations?: undefined }
  | { readonly event?: undefined; readonly violations: readonly Violation[] };

/** Attributes that have their own field in the message, or are not stored as plain strings. */
const OWN_FIELDS: readonly string[] = ["id", "source", "specversion", "type", "time"];

/**
 * Parses an event in the CloudEvents JSON format, given as a string or UTF-8 bytes. JSON data is kept byte for byte.
 * `time` is kept as a string if a protobuf timestamp would change its text, or if the event has a derived idempotency key. Never throws. It validates like the server,
 * except that only the server checks that `time` is present and within the accepted window.
 *
 * @example
 * ```ts
 * const { event, violations } = parseCloudEvent(line);
 * if (event === undefined) throw new Error(violations.map(({ description }) => description).join(" "));
 * ```
 */
export function parseCloudEvent(json: string | Uint8Array): ParsedEvent {
  const decoded = decodeStructuredJson(typeof json === "string" ? new TextEncoder().encode(json) : json);
  if (!decoded.ok) {
    return {
      violations: decoded.violations.map(({ field, description, reason }) => ({
        field,
        description,
        reason,
      })),
    };
  }
  const { id, source, type, time, data } = decoded.value;
  const attributes: [name: string, value: { attr: AttributeValue["attr"] }][] = [];
  for (const [name, value] of attributesOf(decoded.value)) {
    if (OWN_FIELDS.includes(name)) continue;
    attributes.push([name, { attr: { case: name === "dataschema" ? "ceUri" : "ceString", value } }]);
  }
  if (time !== undefined) {
    const { text, seconds, nanos } = time;
    const isExact = timestampFrom(seconds, nanos).text === text;
    const value = create(TimestampSchema, { seconds: BigInt(seconds), nanos });
    attributes.push([
      "time",
      { attr: isExact ? { case: "ceTimestamp", value } : { case: "ceString", value: text } },
    ]);
  }
  const event = create(CloudEventSchema, {
    id,
    source,
    specVersion: "1.0",
    type,
    attributes: Object.fromEntries(attributes),
    data: data === undefined ? { case: undefined } : { case: "binaryData", value: data.bytes },
  });
  return { event: withGivenTime(event) };
}

/**
 * Formats an event as one line in the CloudEvents JSON format. `parseCloudEvent` restores it, with the payload byte for
 * byte. The payload goes in `data` if that preserves every byte, otherwise in `data_base64`. A protobuf payload
 * (proto_data) is written as the packed message's bytes; the format cannot carry its type. Pass a stored event
 * whole, and not its `cloudEvent`, to get `time` exactly as the producer wrote it.
 *
 * Throws a TypeError listing every violation if the message is not a valid CloudEvent. Events returned by Weir are
 * always valid.
 *
 * @example
 * ```ts
 * for await (const { events } of weir.search.exportEvents({ filter: 'type = "com.acme.order.*"' })) {
 *   for (const event of events) console.log(formatCloudEvent(event));
 * }
 * ```
 */
export function formatCloudEvent(event: CloudEvent | Event): string {
  const decoded = decodeMessage("timeText" in event ? withTimeAsWritten(event) : event);
  const { data } = decoded;
  const text = toStructuredJson(decoded);
  // Only a JSON payload can contain raw line breaks. They are part of its bytes, so they cannot be stripped.
  if (data === undefined || !/[\n\r]/.test(text)) return text;
  const head = toStructuredJson({ ...decoded, data: undefined }).slice(0, -1);
  return `${head},"data_base64":"${encodeBase64(data.bytes)}"}`;
}

function withTimeAsWritten({ cloudEvent = create(CloudEventSchema), timeText }: Event): CloudEvent {
  const time = cloudEvent.attributes["time"];
  if (time === undefined || timeText === "") return cloudEvent;
  const written = { ...time, attr: { case: "ceString" as const, value: timeText } };
  return { ...cloudEvent, attributes: { ...cloudEvent.attributes, time: written } };
}

/** Converts a message to the form that the encoders take. Throws a TypeError that lists every violation. */
export function decodeMessage(event: CloudEvent): DecodedEvent {
  const attributes = Object.entries(event.attributes).map(([name, { attr }]) => [name, attr] as const);
  const decoded = decodeEventMessage({ ...event, attributes }, createViolationCollector());
  if (!decoded.ok) throw new TypeError(decoded.violations.map(({ description }) => description).join(" "));
  return decoded.value;
}
