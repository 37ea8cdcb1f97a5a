import { type Decoded, MAX_ATTRIBUTES, tooManyAttributes } from "./attributes.ts";
import { type AttributeValue, decodeEventMessage, type MessageData } from "./event-message.ts";
import { createViolationCollector, reject } from "../violations.ts";
import {
  boolAt,
  fieldNumber,
  int32At,
  int64At,
  lengthTag,
  readFields,
  varintTag,
} from "../encoding/protobuf-reader.ts";
import { isTimestampInRange, timestampFrom } from "../encoding/timestamp.ts";
import { decodeUtf8, decodeUtf8At, decodeUtf8Lossy } from "../encoding/utf8.ts";

/** The media type of an event in the protobuf format. */
export const STRUCTURED_PROTOBUF = "application/cloudevents+protobuf";

// io.cloudevents.v1.CloudEvent
const ID = lengthTag(1);
const SOURCE = lengthTag(2);
const SPEC_VERSION = lengthTag(3);
const TYPE = lengthTag(4);
const ATTRIBUTES = lengthTag(5);
const BINARY_DATA = lengthTag(6);
const TEXT_DATA = lengthTag(7);
const PROTO_DATA = lengthTag(8);
// An entry of the attributes map
const KEY = lengthTag(1);
const VALUE = lengthTag(2);
// CloudEventAttributeValue
const CE_BOOLEAN = varintTag(1);
const CE_INTEGER = varintTag(2);
const CE_STRING = lengthTag(3);
const CE_BYTES = lengthTag(4);
const CE_URI = lengthTag(5);
const CE_URI_REF = lengthTag(6);
const CE_TIMESTAMP = lengthTag(7);
// google.protobuf.Any
const TYPE_URL = lengthTag(1);
const ANY_VALUE = lengthTag(2);
// google.protobuf.Timestamp
const SECONDS = varintTag(1);
const NANOS = varintTag(2);

/**
 * Decodes an io.cloudevents.v1.CloudEvent (CloudEvents protobuf format). Never throws and takes linear time. The
 * payload shares memory with the input.
 *
 * Follows proto3: unknown fields and groups are skipped, the last value wins for a repeated field, oneof or map key,
 * and a repeated message is merged. Unlike other decoders, it rejects a known field with the wrong wire type, because
 * skipping it would lose data.
 */
export function decodeStructuredProtobuf(bytes: Uint8Array): Decoded {
  /** id, source, spec_version and type, indexed by field number. */
  const texts: (string | undefined)[] = ["", "", "", "", ""];
  const attributes = new Map<string, AttributeValue>();
  let data: MessageData | undefined = { case: undefined };
  const isMessage = readFields(bytes, 0, bytes.length, (tag, start, end) => {
    switch (tag) {
      case ID:
      case SOURCE:
      case SPEC_VERSION:
      case TYPE: {
        const text = decodeUtf8At(bytes, start, end);
        texts[fieldNumber(tag)] = text;
        return text !== undefined;
      }
      case ATTRIBUTES:
        return readEntry(bytes, start, end, attributes) && attributes.size <= MAX_ATTRIBUTES;
      case BINARY_DATA:
      case TEXT_DATA: {
        // Text is kept as its raw bytes.
        const value = bytes.subarray(start, end);
        data = { case: "binaryData", value };
        return tag === BINARY_DATA || decodeUtf8(value) !== undefined;
      }
      case PROTO_DATA:
        data = readAny(bytes, start, end, data);
        return data !== undefined;
      default:
        return fieldNumber(tag) > 8;
    }
  });
  if (attributes.size > MAX_ATTRIBUTES) return tooManyAttributes();
  if (!isMessage) {
    const description =
      "The event is not a valid io.cloudevents.v1.CloudEvent protobuf message, or it contains a string that is not UTF-8.";
    return reject("", "MALFORMED", description);
  }
  const [, id, source, specVersion, type] = texts;
  return decodeEventMessage({ id, source, specVersion, type, attributes, data }, createViolationCollector());
}

const FIELD_NAMES = new Map([
  [ID, "id"],
  [SOURCE, "source"],
  [SPEC_VERSION, "specversion"],
  [TYPE, "type"],
]);

/** Returns the text and time attributes of a message that may be truncated or invalid, without validating them. */
export function readProtobufAttributes(
  bytes: Uint8Array,
): readonly (readonly [name: string, text: string])[] {
  const fields = new Map<string, string>();
  const attributes = new Map<string, AttributeValue>();
  readFields(bytes, 0, bytes.length, (tag, start, end) => {
    const name = FIELD_NAMES.get(tag);
    if (name !== undefined) fields.set(name, decodeUtf8Lossy(bytes.subarray(start, end)));
    else if (tag === ATTRIBUTES) readEntry(bytes, start, end, attributes);
    return true;
  });
  const texts = [...attributes].flatMap(([name, attribute]): [string, string][] => {
    if (attribute.case === undefined) return [];
    if (attribute.case !== "ceTimestamp")
      return typeof attribute.value === "string" ? [[name, attribute.value]] : [];
    const [seconds, nanos] = [Number(attribute.value.seconds), attribute.value.nanos];
    return isTimestampInRange(seconds, nanos) ? [[name, timestampFrom(seconds, nanos).text]] : [];
  });
  return [...texts, ...fields];
}

// Each reader below merges the message between `start` and `end` into the value read so far. It returns undefined or
// false if the message is malformed.

function readEntry(
  bytes: Uint8Array,
  start: number,
  end: number,
  attributes: Map<string, AttributeValue>,
): boolean {
  let name: string | undefined = "";
  let value: AttributeValue | undefined = { case: undefined };
  const isEntry = readFields(bytes, start, end, (tag, from, to) => {
    switch (tag) {
      case KEY:
        name = decodeUtf8At(bytes, from, to);
        return name !== undefined;
      case VALUE:
        value = readValue(bytes, from, to, value);
        return value !== undefined;
      default:
        return fieldNumber(tag) > 2;
    }
  });
  if (isEntry) attributes.set(name, value);
  return isEntry;
}

function readValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  before: AttributeValue | undefined,
): AttributeValue | undefined {
  let value = before;
  const isValue = readFields(bytes, start, end, (tag, from, to) => {
    value = fieldNumber(tag) > 7 ? value : attributeAt(bytes, from, to, tag, value);
    return value !== undefined;
  });
  return isValue ? value : undefined;
}

function attributeAt(
  bytes: Uint8Array,
  start: number,
  end: number,
  tag: number,
  before: AttributeValue | undefined,
): AttributeValue | undefined {
  switch (tag) {
    case CE_BOOLEAN:
      return { case: "ceBoolean", value: boolAt(bytes, start, end) };
    case CE_INTEGER:
      return { case: "ceInteger", value: int32At(bytes, start, end) };
    case CE_BYTES:
      return { case: "ceBytes", value: bytes.subarray(start, end) };
    case CE_STRING:
      return textValue("ceString", decodeUtf8At(bytes, start, end));
    case CE_URI:
      return textValue("ceUri", decodeUtf8At(bytes, start, end));
    case CE_URI_REF:
      return textValue("ceUriRef", decodeUtf8At(bytes, start, end));
    case CE_TIMESTAMP:
      return readTimestamp(bytes, start, end, before);
    default:
      return undefined;
  }
}

function textValue(
  name: "ceString" | "ceUri" | "ceUriRef",
  text: string | undefined,
): AttributeValue | undefined {
  return text === undefined ? undefined : { case: name, value: text };
}

function readTimestamp(
  bytes: Uint8Array,
  start: number,
  end: number,
  before: AttributeValue | undefined,
): AttributeValue | undefined {
  let { seconds, nanos } = before?.case === "ceTimestamp" ? before.value : { seconds: 0, nanos: 0 };
  const isTimestamp = readFields(bytes, start, end, (tag, from, to) => {
    if (tag === SECONDS) seconds = int64At(bytes, from, to);
    else if (tag === NANOS) nanos = int32At(bytes, from, to);
    else return fieldNumber(tag) > 2;
    return true;
  });
  return isTimestamp ? { case: "ceTimestamp", value: { seconds, nanos } } : undefined;
}

function readAny(
  bytes: Uint8Array,
  start: number,
  end: number,
  before: MessageData | undefined,
): MessageData | undefined {
  let { typeUrl, value }: { typeUrl: string | undefined; value: Uint8Array } =
    before?.case === "protoData" ? before.value : { typeUrl: "", value: new Uint8Array() };
  const isAny = readFields(bytes, start, end, (tag, from, to) => {
    if (tag === TYPE_URL) typeUrl = decodeUtf8At(bytes, from, to);
    else if (tag === ANY_VALUE) value = bytes.subarray(from, to);
    else return fieldNumber(tag) > 2;
    return typeUrl !== undefined;
  });
  return isAny && typeUrl !== undefined ? { case: "protoData", value: { typeUrl, value } } : undefined;
}
