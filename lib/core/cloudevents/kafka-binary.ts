import { type AttributeRead, attributesOf, decodedFrom, MAX_ATTRIBUTES } from "./attributes.ts";
import { contentModeOf, isCloudEventsMediaType } from "./content-mode.ts";
import { type CloudEvent, type EventData } from "../event.ts";
import { createViolationCollector, type ViolationCollector, quote, reject } from "../violations.ts";
import { type Result } from "../reason.ts";
import { essenceOf } from "./media-type.ts";
import { decodeStructuredJson, encodeStructuredJson, STRUCTURED_JSON } from "./structured-json.ts";
import { decodeStructuredProtobuf, STRUCTURED_PROTOBUF } from "./structured-protobuf.ts";
import { readJsonObject } from "../encoding/json.ts";
import { isTypeUrl } from "../encoding/uri.ts";
import { decodeUtf8, decodeUtf8All } from "../encoding/utf8.ts";

// Records use the Kafka binding of CloudEvents in both event logs.

/** A header of a record: names may repeat, values may be null. */
export type RecordHeader = readonly [name: string, value: Uint8Array | null];

/** An event encoded for a record. Header values are written as UTF-8. */
export interface EncodedRecordMessage {
  /** A new array, to which the caller may add. */
  readonly headers: [name: string, value: string][];
  readonly value: Uint8Array | null;
}

/** The parts of a record that carry an event. */
export interface RecordMessage {
  readonly headers: readonly RecordHeader[];
  /** null is a tombstone, which in binary mode is an event without data. */
  readonly value: Uint8Array | null;
}

const PREFIX = "ce_";
const CONTENT_TYPE = "content-type";
/** Weir's own header for the type URL of a `proto_data` payload, which the binding cannot carry. */
const DATA_TYPE = "weir-data-type";
const CORE_HEADERS: ReadonlyMap<string, string> = new Map([
  ...["specversion", "id", "source", "type", "subject", "time", "dataschema"].map(
    (name) => [name, PREFIX + name] as const,
  ),
  ["datacontenttype", CONTENT_TYPE],
]);

/**
 * Decodes the event of a record, in binary mode or in structured mode with the JSON or the protobuf format (Kafka
 * binding § 3). Never throws and takes linear time. Headers other than `ce_…`, `content-type` and `weir-data-type` are
 * ignored. A JSON event is also recognised without its CloudEvents content type. The payload may share memory with the
 * record.
 */
export function decodeKafkaBinding(record: RecordMessage): Result<CloudEvent> {
  const bytes = record.headers.find(([name]) => name === CONTENT_TYPE)?.[1];
  const contentType = bytes ? decodeUtf8(bytes) : undefined;
  const mode = contentModeOf(
    contentType,
    record.headers.some(([name]) => name === "ce_specversion"),
  );
  switch (mode.mode) {
    case "binary":
      return decodeBinary(record, contentType);
    case "structured":
      return decodeStructured(record, mode.format);
    default:
      return decodeUndeclared(record, contentType);
  }
}

/**
 * Encodes an event in binary mode so that it round-trips through `decodeKafkaBinding`. No data becomes a null value, and
 * empty data an empty one. An event whose `datacontenttype` is a CloudEvents media type would be mistaken for
 * structured mode, so it is encoded in structured mode.
 */
export function encodeKafkaBinary(event: CloudEvent): EncodedRecordMessage {
  const type = event.data?.protoType;
  const dataType: [string, string][] = type === undefined ? [] : [[DATA_TYPE, type]];
  if (event.datacontenttype !== undefined && isCloudEventsMediaType(event.datacontenttype)) {
    return { headers: [[CONTENT_TYPE, STRUCTURED_JSON], ...dataType], value: encodeStructuredJson(event) };
  }
  const headers = attributesOf(event);
  for (const header of headers) header[0] = CORE_HEADERS.get(header[0]) ?? PREFIX + header[0];
  headers.push(...dataType);
  return { headers, value: event.data?.bytes ?? null };
}

/** Whether a header is a part of the event that its record carries. */
export function isEventHeader(name: string): boolean {
  return name.startsWith(PREFIX) || name === CONTENT_TYPE || name === DATA_TYPE;
}

function decodeBinary(
  { headers, value }: RecordMessage,
  contentType: string | undefined,
): Result<CloudEvent> {
  const violations = createViolationCollector();
  const names: string[] = [];
  const values: Uint8Array[] = [];
  let declared = contentType;
  for (const [header, bytes] of headers) {
    if (header === "ce_datacontenttype") {
      // Some SDKs write it instead of content-type, or in addition to it.
      const text = decodeUtf8(bytes ?? NO_TEXT);
      if (bytes !== null && text !== undefined && declared === undefined) {
        declared = text;
        names.push("datacontenttype");
        values.push(bytes);
      } else if (text === undefined || text !== declared) {
        const message =
          "ce_datacontenttype must be UTF-8 text, and must match content-type if both are given.";
        violations.add("datacontenttype", "INVALID_ATTRIBUTES", message);
      }
    } else if (header === CONTENT_TYPE || header.startsWith(PREFIX)) {
      names.push(header === CONTENT_TYPE ? "datacontenttype" : header.slice(PREFIX.length));
      values.push(bytes ?? NO_TEXT);
    }
  }
  const { texts, arePrintable } = decodeUtf8All(values);
  const attributes = names.map((name, at): AttributeRead => {
    const text = texts[at];
    if (text === undefined) addNoText(name, violations);
    return [name, text];
  });
  const data = value === null ? undefined : { bytes: value, protoType: undefined };
  return decodedFrom({ attributes, data: typedData(headers, data, violations), arePrintable }, violations);
}

/** Invalid UTF-8 that replaces a null header value, so that both are rejected the same way. */
const NO_TEXT = new Uint8Array([0xff]);

function addNoText(name: string, violations: ViolationCollector): void {
  const header = quote(name === "datacontenttype" ? CONTENT_TYPE : PREFIX + name);
  const description = `The value of header ${header} must be UTF-8 text (Kafka binding § 3.2.3).`;
  violations.add(name, "INVALID_ATTRIBUTES", description);
}

/**
 * Producers such as Debezium write a JSON event without a content type, or as plain JSON. A record with ce_ headers is
 * meant as binary mode, so its value is data even if it looks like an event.
 */
function decodeUndeclared(record: RecordMessage, contentType: string | undefined): Result<CloudEvent> {
  const { headers, value } = record;
  const isJson = contentType === undefined || essenceOf(contentType) === "application/json";
  if (value === null || !isJson || headers.some(([name]) => /^ce[_-]/i.test(name)))
    return unknownMode(headers);
  const decoded = decodeStructured(record, "json");
  return decoded.ok || hasSpecVersion(value) ? decoded : unknownMode(headers);
}

function hasSpecVersion(json: Uint8Array): boolean {
  const object = readJsonObject(decodeUtf8(json) ?? "", MAX_ATTRIBUTES);
  return object.ok && object.value.some(({ name }) => name === "specversion");
}

function decodeStructured({ headers, value }: RecordMessage, format: string): Result<CloudEvent> {
  if (format !== "json" && format !== "protobuf") return unknownMode(headers);
  if (headers.filter(([name]) => name === CONTENT_TYPE).length > 1) {
    return reject("", "MALFORMED", "The header content-type is given more than once; give it once.");
  }
  if (value === null) return reject("", "MALFORMED", "A record in structured mode must have a value.");
  if (format === "protobuf") return decodeStructuredProtobuf(value);
  const result = decodeStructuredJson(value);
  if (!result.ok) return result;
  const violations = createViolationCollector();
  const data = typedData(headers, result.value.data, violations);
  return violations.result(() => ({ ...result.value, data }));
}

function typedData(
  headers: readonly RecordHeader[],
  data: EventData | undefined,
  violations: ViolationCollector,
): EventData | undefined {
  const [type, ...more] = headers.filter(([name]) => name === DATA_TYPE);
  if (type === undefined) return data;
  const protoType = type[1] === null ? undefined : decodeUtf8(type[1]);
  if (data !== undefined && protoType !== undefined && isTypeUrl(protoType) && more.length === 0)
    return { bytes: data.bytes, protoType };
  violations.add(
    "data",
    "INVALID_DATA",
    `Header ${DATA_TYPE} must appear once, contain a type URL, and be on a record with data.`,
  );
  return undefined;
}

function unknownMode(headers: readonly RecordHeader[]): Result<never> {
  const names = headers.slice(0, 20).map(([name]) => quote(name));
  return reject(
    "",
    "UNKNOWN_MODE",
    `The record is not a supported CloudEvent: it has neither a content-type of ${STRUCTURED_JSON} or ${STRUCTURED_PROTOBUF} nor a ce_specversion header. A JSON event needs neither if it has a specversion member, no ce_ headers, and no content-type other than application/json. Its headers: ${names.join(", ") || "none"}.`,
  );
}
