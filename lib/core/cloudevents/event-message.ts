import { type AttributeRead, type Decoded, decodedFrom } from "./attributes.ts";
import { encodeBase64 } from "../encoding/base64.ts";
import { type EventData } from "../event.ts";
import { type ViolationCollector } from "../violations.ts";
import { isTimestampInRange, timestampFrom } from "../encoding/timestamp.ts";
import { isTypeUrl, isUri, isUriReference } from "../encoding/uri.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { idempotencyKeyOf, isDerivedKey } from "../idempotency-key.ts";

/** The oneof of io.cloudevents.v1.CloudEvent.CloudEventAttributeValue, shaped as in generated code. */
export type AttributeValue =
  | { readonly case: "ceBoolean"; readonly value: boolean }
  | { readonly case: "ceInteger"; readonly value: number }
  | { readonly case: "ceString" | "ceUri" | "ceUriRef"; readonly value: string }
  | { readonly case: "ceBytes"; readonly value: Uint8Array }
  | { readonly case: "ceTimestamp"; readonly value: MessageTimestamp }
  | { readonly case: undefined };

/** A google.protobuf.Timestamp. */
export interface MessageTimestamp {
  readonly seconds: bigint | number;
  readonly nanos: number;
}

/** The oneof of an event's data, shaped as in generated code. */
export type MessageData =
  | { readonly case: "binaryData"; readonly value: Uint8Array }
  | { readonly case: "textData"; readonly value: string }
  | { readonly case: "protoData"; readonly value: { readonly typeUrl: string; readonly value: Uint8Array } }
  | { readonly case: undefined };

/** An io.cloudevents.v1.CloudEvent. undefined marks an unreadable value that has already been reported. */
export interface EventMessage {
  readonly id: string | undefined;
  readonly source: string | undefined;
  readonly specVersion: string | undefined;
  readonly type: string | undefined;
  readonly attributes: Iterable<readonly [name: string, value: AttributeValue | undefined]>;
  readonly data: MessageData | undefined;
}

/**
 * Converts a protobuf message (CloudEvents protobuf format) to an event, or returns its violations along with those
 * already collected. Attribute values of any type become canonical strings. A violation's field is an attribute name,
 * "data", or `attributes.NAME` if the map contains a name that has a dedicated field.
 */
export function decodeEventMessage(message: EventMessage, violations: ViolationCollector): Decoded {
  const attributes: AttributeRead[] = [
    ["id", message.id],
    ["source", message.source],
    ["specversion", message.specVersion],
    ["type", message.type],
  ];
  let isTimeText = false;
  for (const [name, value] of message.attributes) {
    if (name === "time") isTimeText = value?.case === "ceString";
    if (name === "id" || name === "source" || name === "specversion" || name === "type" || name === "data") {
      const description = `${name} has its own field and may not appear in attributes.`;
      violations.add(`attributes.${name}`, "INVALID_ATTRIBUTES", description);
    } else attributes.push([name, value && canonicalText(name, value, violations)]);
  }
  const data = message.data && dataOf(message.data, violations);
  const decoded = decodedFrom({ attributes, data }, violations);
  const hasCopiedKey = isTimeText && decoded.ok && isDerivedKey(idempotencyKeyOf(decoded.value));
  return hasCopiedKey ? { ...decoded, hasCopiedKey } : decoded;
}

/** Returns a value's canonical string (CloudEvents 1.0, type system), or reports a violation and returns undefined. */
function canonicalText(
  name: string,
  value: AttributeValue,
  violations: ViolationCollector,
): string | undefined {
  switch (value.case) {
    case "ceBoolean":
    case "ceInteger":
      return String(value.value);
    case "ceString":
      return value.value;
    case "ceBytes":
      return encodeBase64(value.value);
    case "ceUri":
      if (isUri(value.value)) return value.value;
      return fail(name, "The ce_uri value is not a URI with a scheme.", violations);
    case "ceUriRef":
      if (isUriReference(value.value)) return value.value;
      return fail(name, "The ce_uri_ref value is not a URI-reference.", violations);
    case "ceTimestamp": {
      const [seconds, nanos] = [Number(value.value.seconds), value.value.nanos];
      if (isTimestampInRange(seconds, nanos)) return timestampFrom(seconds, nanos).text;
      const range = "the years 0001 to 9999, or its nanos are outside 0 to 999,999,999";
      return fail(name, `The timestamp is outside ${range}.`, violations);
    }
    case undefined: {
      const choices = "ce_boolean, ce_integer, ce_string, ce_bytes, ce_uri, ce_uri_ref or ce_timestamp";
      const example = name === "time" ? '{"ce_timestamp": "2026-01-01T09:30:00Z"}' : '{"ce_string": "text"}';
      return fail(name, `The attribute has no value. Set ${choices}, as in ${example}.`, violations);
    }
  }
}

function fail(name: string, description: string, violations: ViolationCollector): undefined {
  violations.add(name, "INVALID_ATTRIBUTES", description);
}

function dataOf(data: MessageData, violations: ViolationCollector): EventData | undefined {
  switch (data.case) {
    case "binaryData":
      return { bytes: data.value, protoType: undefined };
    case "textData":
      return { bytes: encodeUtf8(data.value), protoType: undefined };
    case "protoData": {
      const { typeUrl, value } = data.value;
      if (!isTypeUrl(typeUrl)) {
        const example = 'such as "type.googleapis.com/acme.Order"';
        violations.add(
          "data",
          "INVALID_DATA",
          `The type_url of proto_data must name its message, ${example}.`,
        );
      }
      return { bytes: value, protoType: typeUrl };
    }
    case undefined:
      return undefined;
  }
}

/** Attributes that have their own field in the message and must not also appear in its attributes map. */
const OWN_FIELDS: ReadonlySet<string> = new Set(["id", "source", "specversion", "type"]);

/** The prefix of a violation's field when the map contains one of those attributes. */
const IN_MAP = "attributes.";

/** The full path of a violation's field in a request whose event is in the field `event`. */
export function requestPath(field: string): string {
  if (field === "") return "event";
  if (field === "specversion") return "event.spec_version";
  const own = OWN_FIELDS.has(field) || field === "data" || field.startsWith(IN_MAP);
  return own ? `event.${field}` : `event.attributes.${field}`;
}
