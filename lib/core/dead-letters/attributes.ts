import { acceptTimeOf } from "../accept-time.ts";
import { isCloudEventsMediaType } from "../cloudevents/content-mode.ts";
import { type RecordHeader, type RecordMessage } from "../cloudevents/kafka-binary.ts";
import { readProtobufAttributes, STRUCTURED_PROTOBUF } from "../cloudevents/structured-protobuf.ts";
import { readJsonString, readLeadingMembers } from "../encoding/json.ts";
import { parseTimestamp, toMicros, toMicrosWithin } from "../encoding/timestamp.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";

/** The attributes by which a dead letter can be found. They need not be valid. */
export interface RecordAttributes {
  readonly id: string | undefined;
  readonly source: string | undefined;
  readonly type: string | undefined;
  readonly subject: string | undefined;
  /** Microseconds since 1970. If the record has no valid time, this is its accept time, as for a stored event. */
  readonly time: bigint;
}

type Entries = readonly (readonly [name: string, text: string])[];

const NAMES = /^(id|source|type|subject|time|specversion)$/i;
/** Producers also write the HTTP binding's prefix by mistake. */
const HEADER_PREFIX = /^ce[_-]/i;
const MAX_MEMBERS = 10_000;

/**
 * Reads whatever attributes a record has, even if it is not a valid event: from its headers, from JSON or protobuf up to
 * the first syntax error, or from the first event of a JSON batch. Returns undefined if it has no id, source, type or
 * subject. Never throws and takes linear time.
 */
export function readAttributes(
  record: RecordMessage & { readonly timestamp: number },
): RecordAttributes | undefined {
  const entries = entriesOf(record);
  const text = (wanted: string): string | undefined =>
    (
      entries.findLast(([name]) => name === wanted) ??
      entries.findLast(([name]) => name.toLowerCase() === wanted)
    )?.[1] || undefined;
  const [id, source, type, subject] = ["id", "source", "type", "subject"].map(text);
  if ((id ?? source ?? type ?? subject) === undefined) return undefined;
  const time = parseTimestamp(text("time") ?? "");
  const acceptTime = acceptTimeOf(record.headers) ?? record.timestamp;
  return { id, source, type, subject, time: time ? toMicros(time) : toMicrosWithin(acceptTime) };
}

/** Later entries take precedence. */
function entriesOf({ headers, value }: RecordMessage): Entries {
  const inHeaders = headerEntries(headers);
  const bytes = headers.find(([name]) => name.toLowerCase() === "content-type")?.[1];
  const contentType = bytes ? decodeUtf8Lossy(bytes) : "";
  const isStructured = isCloudEventsMediaType(contentType);
  // In binary mode the value is the payload, and its "id" is not the event's.
  if (value === null || (!isStructured && hasSpecVersion(inHeaders))) return inHeaders;
  const inJson = jsonEntries(value);
  const inValue = inJson.length > 0 ? inJson : protobufEntries(value, contentType);
  const isEvent = isStructured || inHeaders.length === 0 || hasSpecVersion(inValue);
  return isEvent ? [...inHeaders, ...inValue] : inHeaders;
}

function hasSpecVersion(entries: Entries): boolean {
  return entries.some(([name]) => name.toLowerCase() === "specversion");
}

function headerEntries(headers: readonly RecordHeader[]): Entries {
  const found = headers.filter(([name]) => HEADER_PREFIX.test(name) && NAMES.test(name.slice("ce_".length)));
  // The decoder reads only the prefix "ce_", so those headers go last.
  return found
    .toSorted(([a], [b]) => Number(a.startsWith("ce_")) - Number(b.startsWith("ce_")))
    .map(([name, value]) => [name.slice("ce_".length), value ? decodeUtf8Lossy(value) : ""]);
}

function jsonEntries(value: Uint8Array): Entries {
  const text = decodeUtf8Lossy(value);
  return readLeadingMembers(text, MAX_MEMBERS).flatMap(({ name, kind, start, end }): Entries => {
    if (!NAMES.test(name)) return [];
    if (kind === "string") return [[name, readJsonString(text, start, end)]];
    return kind === "number" || kind === "boolean" ? [[name, text.slice(start, end)]] : [];
  });
}

/** Arbitrary bytes often parse as protobuf, so a value without the content type must at least have a spec version. */
function protobufEntries(value: Uint8Array, contentType: string): Entries {
  const entries = readProtobufAttributes(value);
  const isEvent = entries.some(([name, text]) => name === "specversion" && /^\d\.\d$/.test(text));
  return isEvent || contentType.toLowerCase().startsWith(STRUCTURED_PROTOBUF) ? entries : [];
}
