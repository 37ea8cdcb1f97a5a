import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { type CloudEvent, type LogPosition, type Timestamp } from "../event.ts";
import { createViolationCollector, quote, reject } from "../violations.ts";
import { type JsonValue, readJsonObject, readJsonString } from "../encoding/json.ts";
import { type RecordHeader } from "../cloudevents/kafka-binary.ts";
import { percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { type Reason, type Result } from "../reason.ts";
import {
  decodeStructuredJson,
  encodeStructuredJson,
  STRUCTURED_JSON,
} from "../cloudevents/structured-json.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

/** The CloudEvents `type` of a dead letter. */
export const DEAD_LETTER_TYPE = "weir.dead-letter.v1";

/** Why a record was dead-lettered. */
export type DeadLetterReason = Extract<
  Reason,
  | "UNKNOWN_MODE"
  | "MALFORMED"
  | "INVALID_ATTRIBUTES"
  | "INVALID_DATA"
  | "TOO_LARGE"
  | "DECODER_FAULT"
  | "UNPERSISTABLE"
  | "CONFLICT"
>;

/** Every DeadLetterReason. */
export const DEAD_LETTER_REASONS: readonly DeadLetterReason[] = [
  "UNKNOWN_MODE",
  "MALFORMED",
  "INVALID_ATTRIBUTES",
  "INVALID_DATA",
  "TOO_LARGE",
  "DECODER_FAULT",
  "UNPERSISTABLE",
  "CONFLICT",
];

/** A complete copy of a record that could not be stored, with the reason. */
export interface DeadLetter {
  readonly reason: DeadLetterReason;
  /** A human-readable description of the problem. */
  readonly detail: string;
  /** The consumer group that failed to store it. */
  readonly group: string;
  /** The position of the original record. */
  readonly position: LogPosition;
  /** The record's own timestamp, in milliseconds since 1970. */
  readonly timestamp: number;
  /** The replay attempt that failed; 0 for the original record. */
  readonly attempt: number;
  readonly key: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  readonly value: Uint8Array | null;
  /** When it was dead-lettered. */
  readonly time: Timestamp;
  /** The id of this conflict's replay covers a source's kept query and headers. The dead letters of 0.5.0 lack this, and keep their ids. */
  readonly idCoversKept?: boolean;
}

/** A dead letter as a record. `id` is both the event id and the record key. */
export interface DeadLetterRecord {
  readonly id: string;
  readonly key: Uint8Array;
  readonly headers: readonly RecordHeader[];
  readonly value: Uint8Array;
}

/** The event id of a dead letter, which is also its key in the dead-letter topic. */
export function deadLetterId(group: string, { topic, partition, offset }: LogPosition): string {
  return `${group}/${topic}/${partition}/${offset}`;
}

/**
 * Encodes a dead letter as a structured JSON CloudEvent with the source `/weir/{group}`. Its id and key are
 * `group/topic/partition/offset`, so compaction keeps one dead letter per record. Every byte of the record is
 * preserved, except that the Kafka clients replace invalid UTF-8 in header names with U+FFFD.
 */
export function encodeDeadLetter(letter: DeadLetter): DeadLetterRecord {
  const { topic, partition, offset } = letter.position;
  const id = deadLetterId(letter.group, letter.position);
  const members = {
    reason: JSON.stringify(letter.reason),
    detail: JSON.stringify(letter.detail.toWellFormed()),
    group: JSON.stringify(letter.group),
    topic: JSON.stringify(topic),
    partition: String(partition),
    offset: String(offset),
    timestamp: String(letter.timestamp),
    attempt: String(letter.attempt),
    key: base64Json(letter.key),
    headers: JSON.stringify(letter.headers.map(([name, value]) => [name, value && encodeBase64(value)])),
    value: base64Json(letter.value),
    ...(letter.idCoversKept && { id_covers_kept: "true" }),
  };
  const data = `{${Object.entries(members)
    .map(([name, json]) => `"${name}":${json}`)
    .join(",")}}`;
  const event: CloudEvent = {
    id,
    source: `/weir/${percentEncode(letter.group, UNRESERVED)}`,
    type: DEAD_LETTER_TYPE,
    subject: undefined,
    time: letter.time,
    datacontenttype: "application/json",
    dataschema: undefined,
    extensions: new Map(),
    data: { bytes: encodeUtf8(data), protoType: undefined },
  };
  const headers: RecordHeader[] = [["content-type", encodeUtf8(STRUCTURED_JSON)]];
  return { id, key: encodeUtf8(id), headers, value: encodeStructuredJson(event) };
}

/**
 * Decodes a record value from the dead-letter topic. Other producers may write there, so it never throws: invalid input
 * returns every violation, with the member of `data` as the field.
 */
export function decodeDeadLetter(value: Uint8Array): Result<DeadLetter> {
  const decoded = decodeStructuredJson(value);
  if (!decoded.ok) return decoded;
  const event = decoded.value;
  if (event.type !== DEAD_LETTER_TYPE) {
    return reject(
      "type",
      "INVALID_ATTRIBUTES",
      `type must be "${DEAD_LETTER_TYPE}"; it is ${quote(event.type)}.`,
    );
  }
  const { time } = event;
  if (time === undefined) return reject("time", "INVALID_ATTRIBUTES", "time is required and missing.");
  const text = (event.data && decodeUtf8(event.data.bytes)) ?? "";
  const object = readJsonObject(text);
  if (!object.ok) return reject("data", "INVALID_DATA", `data ${object.description}.`);
  const violations = createViolationCollector();
  const members = new Map(object.value.map((member) => [member.name, member]));
  const read = <T>(
    name: string,
    what: string,
    reader: (value: JsonValue, text: string) => T | undefined,
  ): T => {
    const member = members.get(name);
    const found = member === undefined ? undefined : reader(member, text);
    if (found === undefined) violations.add(`data.${name}`, "INVALID_DATA", `data.${name} must be ${what}.`);
    // After a violation the dead letter is discarded, so the undefined never escapes.
    return found as T;
  };
  const letter: DeadLetter = {
    reason: read("reason", `one of ${DEAD_LETTER_REASONS.join(", ")}`, toReason),
    detail: read("detail", "a string", toText),
    group: read("group", "a string", toText),
    position: {
      topic: read("topic", "a string", toText),
      partition: Number(read("partition", "a whole number", toInteger)),
      offset: read("offset", "a whole number", toInteger),
    },
    timestamp: Number(read("timestamp", "a whole number of milliseconds", toInteger)),
    attempt: Number(read("attempt", "a whole number", toInteger)),
    key: read("key", "base64 or null", toBytes),
    headers: read("headers", "an array of [name, base64 or null]", toHeaders),
    value: read("value", "base64 or null", toBytes),
    time,
    ...(members.has("id_covers_kept") && { idCoversKept: true }),
  };
  return violations.result(() => letter);
}

function base64Json(bytes: Uint8Array | null): string {
  return bytes === null ? "null" : `"${encodeBase64(bytes)}"`;
}

// Each of these decodes a JSON value from its span in `text`.

function toText({ kind, start, end }: JsonValue, text: string): string | undefined {
  return kind === "string" ? readJsonString(text, start, end) : undefined;
}

function toReason(value: JsonValue, text: string): DeadLetterReason | undefined {
  const name = toText(value, text);
  return DEAD_LETTER_REASONS.find((reason) => reason === name);
}

function toInteger({ kind, start, end }: JsonValue, text: string): bigint | undefined {
  const raw = text.slice(start, end);
  return kind === "number" && raw.length <= 20 && /^-?\d+$/.test(raw) ? BigInt(raw) : undefined;
}

function toBytes(value: JsonValue, text: string): Uint8Array | null | undefined {
  if (value.kind === "null") return null;
  const base64 = toText(value, text);
  return base64 === undefined ? undefined : decodeBase64(base64);
}

// Uses JSON.parse for speed: a record can have hundreds of thousands of headers.
function toHeaders({ start, end }: JsonValue, text: string): RecordHeader[] | undefined {
  let rows: unknown;
  try {
    rows = JSON.parse(text.slice(start, end));
  } catch {
    return undefined;
  }
  if (!Array.isArray(rows)) return undefined;
  const headers: RecordHeader[] = [];
  for (const row of rows as readonly unknown[]) {
    if (!Array.isArray(row) || row.length !== 2) return undefined;
    const [name, base64] = row as readonly unknown[];
    const value = base64 === null ? null : typeof base64 === "string" ? decodeBase64(base64) : undefined;
    if (typeof name !== "string" || value === undefined) return undefined;
    headers.push([name, value]);
  }
  return headers;
}
