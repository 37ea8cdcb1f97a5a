import {
  type AttributeRead,
  type Decoded,
  decodedFrom,
  isCoreAttribute,
  MAX_ATTRIBUTES,
  tooManyAttributes,
} from "./attributes.ts";
import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { type CloudEvent, type EventData } from "../event.ts";
import { createViolationCollector, type ViolationCollector, quote, reject } from "../violations.ts";
import { isJsonValue, type JsonMember, readJsonObject, readJsonString } from "../encoding/json.ts";
import { isJsonMediaType, isUtf8MediaType } from "./media-type.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

/** The media type of an event in the JSON format. */
export const STRUCTURED_JSON = "application/cloudevents+json";

/** A JSON document that holds one event or a batch. */
export interface JsonDocument {
  readonly text: string;
  /** The text as UTF-8. */
  readonly bytes: Uint8Array;
  /** Whether every name and string value is known to be printable ASCII. */
  readonly isPrintable: boolean;
}

/** Decodes the bytes once for all of the document's events. Returns undefined if they are not UTF-8. */
export function jsonDocument(bytes: Uint8Array): JsonDocument | undefined {
  const text = decodeUtf8(bytes);
  if (text === undefined) return undefined;
  // Equal lengths mean ASCII. DEL is the only control character that JSON allows unescaped in a string.
  const isPrintable = text.length === bytes.length && !text.includes("\\") && !text.includes("\x7f");
  return { text, bytes, isPrintable };
}

/**
 * Decodes an event in the JSON format (CloudEvents 1.0.2). Never throws and takes linear time.
 *
 * If `datacontenttype` is JSON, the payload is the raw bytes of `data`. For other types `data` must be a string, and
 * the payload is its text in UTF-8. `data_base64` is decoded. With `data` but no `datacontenttype`, the type is
 * "application/json" (§ 3.1.2).
 *
 * Boolean and 32-bit integer extensions become strings, a `null` attribute is absent (§ 2.2), and a repeated name is
 * rejected.
 */
export function decodeStructuredJson(bytes: Uint8Array): Decoded {
  const document = jsonDocument(bytes);
  if (document === undefined) {
    return reject("", "MALFORMED", "The event is not valid UTF-8, which JSON requires (RFC 8259 § 8.1).");
  }
  const object = readJsonObject(document.text, MAX_ATTRIBUTES);
  if (!object.ok) return reject("", "MALFORMED", `The event ${object.description}.`);
  return decodeMembers(object.value, document);
}

/** Decodes an event from the members of a JSON object within the document. */
export function decodeMembers(members: readonly JsonMember[], document: JsonDocument): Decoded {
  if (members.length > MAX_ATTRIBUTES) return tooManyAttributes();
  const { text, isPrintable } = document;
  const violations = createViolationCollector();
  const attributes: AttributeRead[] = [];
  let data: JsonMember | undefined;
  let base64: JsonMember | undefined;
  // null: absent; undefined: unreadable.
  let contentType: string | null | undefined = null;
  let isTyped = false;
  for (const member of members) {
    const { name } = member;
    if (name === "data") {
      if (data !== undefined) addRepeated(name, violations);
      data ??= member;
    } else if (name === "data_base64") {
      if (base64 !== undefined) addRepeated(name, violations);
      base64 ??= member;
    } else if (name === "datacontenttype" && !isTyped) {
      isTyped = true;
      contentType = attributeValue(member, text, violations);
    } else attributes.push([name, attributeValue(member, text, violations)]);
  }
  if (data !== undefined && contentType === null) contentType = "application/json";
  attributes.push(["datacontenttype", contentType]);
  const payload = payloadOf({ data, base64, contentType }, document, violations);
  return decodedFrom({ attributes, data: payload, arePrintable: isPrintable }, violations);
}

/**
 * Encodes an event in the JSON format so that it round-trips through `decodeStructuredJson`. The payload goes in `data`
 * if that preserves every byte and is no longer than base64, and otherwise in `data_base64`. The format cannot carry
 * `protoType`, so that is lost.
 */
export function encodeStructuredJson(event: CloudEvent): Uint8Array {
  return encodeUtf8(toStructuredJson(event));
}

/** Like `encodeStructuredJson`, but returns a string. */
export function toStructuredJson(event: CloudEvent): string {
  const { id, source, type, subject, time, datacontenttype, dataschema, extensions, data } = event;
  const core = {
    specversion: "1.0",
    id,
    source,
    type,
    subject,
    time: time?.text,
    datacontenttype,
    dataschema,
  };
  let text = JSON.stringify(core).slice(0, -1);
  for (const [name, value] of extensions) text += `,"${name}":${JSON.stringify(value)}`;
  return `${text}${data === undefined ? "" : dataMember(event, data.bytes)}}`;
}

function dataMember({ datacontenttype: type }: CloudEvent, bytes: Uint8Array): string {
  // Without a datacontenttype, using `data` would make the decoder add "application/json".
  const text = type === undefined ? undefined : decodeUtf8(bytes);
  if (type !== undefined && text !== undefined) {
    if (isJsonMediaType(type)) {
      if (isJsonValue(text)) return `,"data":${text}`;
    } else if (isUtf8MediaType(type)) {
      // Escaping can make text six times longer, while base64 adds only a third. The two quotes are not counted.
      const escaped = JSON.stringify(text);
      if (escaped.length - 2 - text.length <= bytes.length / 3) return `,"data":${escaped}`;
    }
  }
  return `,"data_base64":"${encodeBase64(bytes)}"`;
}

function addRepeated(name: string, violations: ViolationCollector): void {
  violations.add(name, "INVALID_DATA", `${name} is given more than once; give it once.`);
}

/**
 * Returns the attribute's canonical string, or null if it is absent. Reports a violation and returns undefined if it is
 * invalid.
 */
function attributeValue(
  member: JsonMember,
  text: string,
  violations: ViolationCollector,
): string | null | undefined {
  const { name, kind, start, end } = member;
  if (kind === "string") return readJsonString(text, start, end);
  if (kind === "null") return null;
  const raw = text.slice(start, end);
  const isCore = isCoreAttribute(name);
  if (!isCore && kind === "boolean") return raw;
  if (!isCore && kind === "number" && raw.length <= 11 && /^-?\d+$/.test(raw)) {
    const value = Number(raw);
    if (value === (value | 0)) return String(value | 0);
  }
  const allowed = isCore ? "a JSON string" : "a JSON string, a boolean or a 32-bit integer";
  const description = `The value of ${quote(name)} must be ${allowed}, or null to leave it out.`;
  violations.add(name, "INVALID_ATTRIBUTES", description);
  return undefined;
}

interface Payload {
  readonly data: JsonMember | undefined;
  readonly base64: JsonMember | undefined;
  readonly contentType: string | null | undefined;
}

function payloadOf(
  payload: Payload,
  { text, bytes }: JsonDocument,
  violations: ViolationCollector,
): EventData | undefined {
  const { data, base64, contentType } = payload;
  if (base64 !== undefined && base64.kind !== "null") {
    if (data !== undefined)
      violations.add("data", "INVALID_DATA", "Set either data or data_base64, not both.");
    const decoded =
      base64.kind === "string" ? decodeBase64(readJsonString(text, base64.start, base64.end)) : undefined;
    if (decoded !== undefined) return { bytes: decoded, protoType: undefined };
    violations.add(
      "data_base64",
      "INVALID_DATA",
      "data_base64 must be a string in base64 with padding (RFC 4648 § 4).",
    );
    return undefined;
  }
  // The data cannot be interpreted if datacontenttype is unreadable, which has already been reported.
  if (data === undefined || typeof contentType !== "string") return undefined;
  const { kind, start, end } = data;
  if (isJsonMediaType(contentType)) {
    // Equal lengths mean ASCII, so text offsets are also byte offsets.
    const isAscii = bytes.length === text.length;
    const raw = isAscii ? bytes.subarray(start, end) : encodeUtf8(text.slice(start, end));
    return { bytes: raw, protoType: undefined };
  }
  const content = kind === "string" ? readJsonString(text, start, end) : undefined;
  if (content?.isWellFormed()) return { bytes: encodeUtf8(content), protoType: undefined };
  violations.add(
    "data",
    "INVALID_DATA",
    content === undefined
      ? "data must be a string because datacontenttype is not JSON. Use data_base64 for binary data."
      : "data contains a lone surrogate, so it is not valid text. Use data_base64 for binary data.",
  );
  return undefined;
}
