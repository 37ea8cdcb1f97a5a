import { charsetOf, essenceOf, isJsonMediaType } from "../cloudevents/media-type.ts";
import { decodeJsonEscapes } from "../encoding/json-escapes.ts";
import { type CloudEvent } from "../event.ts";
import { type DecodedText, decodeText, xmlEncodingOf } from "./charset.ts";
import { formToJson } from "./form.ts";
import {
  isWithinLimits,
  MAX_EXPONENT,
  MAX_JSON_DEPTH,
  MAX_NUMBER_LENGTH,
  replaceUnstorable,
} from "./json.ts";

// How Weir reads a payload. Filters, both stores' indexes, templates and erasure all rely on this one decision. The stores
// keep what they derive from it, so a change here does not reach the events that are already stored.

/** What Weir can read of a payload. */
export type Payload = StructuredPayload | TextPayload | UnreadablePayload;

/** A payload that has paths: JSON, or a form's fields and the members of a JSON object in its field `payload`. */
export interface StructuredPayload {
  readonly kind: "json" | "form";
  /** The characters that were sent, with their escapes, and without a byte order mark. */
  readonly text: string;
  /** What filters read, as JSON that PostgreSQL's jsonb accepts. U+FFFD stands for U+0000 and unpaired surrogates. */
  readonly json: string;
  /** A form's fields alone as JSON, if `json` has more. */
  readonly fields?: string;
  /** `json`, parsed. Of repeated member names, the last counts. */
  readonly root: unknown;
  /** Whether the payload's bytes are `json` in UTF-8. */
  readonly isVerbatim: boolean;
}

/** A payload that has only full text. */
export interface TextPayload {
  readonly kind: "text";
  /** The characters that were sent. */
  readonly text: string;
  /** What filters read: `text`, or for JSON Lines, without its escapes. Has no U+0000 and no unpaired surrogate. */
  readonly searchable: string;
  /** Whether the payload's bytes are `searchable` in UTF-8. */
  readonly isVerbatim: boolean;
}

/** A payload that has neither paths nor full text. */
export interface UnreadablePayload {
  readonly kind: "unreadable";
  /** {@link UNREADABLE_REASONS} has a sentence for each. */
  readonly reason: keyof typeof UNREADABLE_REASONS;
  /** The characters that were sent; undefined if the reason is "binary" or "charset". */
  readonly text: string | undefined;
}

/** Why a payload is unreadable, in words for its producer. They quote nothing from the event. */
export const UNREADABLE_REASONS: Readonly<
  Record<"binary" | "charset" | "nul" | "syntax" | "limits", string>
> = {
  binary: "The payload is binary: its media type is not JSON, a form or text.",
  charset: "The payload is not valid UTF-8, nor valid in a known charset that it declares.",
  nul: "The payload is declared as text, but contains a NUL character.",
  syntax: "The payload is not valid JSON.",
  limits: `The payload's JSON has more than ${MAX_JSON_DEPTH} levels, or a number with more than ${MAX_NUMBER_LENGTH} characters or an exponent over ${MAX_EXPONENT}.`,
};

/** The fields that determine how a payload is read. */
type PayloadOf = Pick<CloudEvent, "data" | "datacontenttype">;

const OBJECT_WITH_MEMBERS = /^\s*\{\s*"/;
const XML = /\/(?:.*\+)?xml$/;
/** JSON Lines has no registered media type, so there are many. */
const JSON_LINES = /[/+](?:x-)?(?:ndjson|jsonl|json-?lines|json-seq)$/;

/** What the media type declares. No media type means JSON. Undefined for binary payloads and events without one. */
export function declaredKind({ data, datacontenttype }: PayloadOf): "json" | "form" | "text" | undefined {
  if (data === undefined || data.protoType !== undefined) return undefined;
  if (datacontenttype === undefined || isJsonMediaType(datacontenttype)) return "json";
  const essence = essenceOf(datacontenttype);
  if (essence === "application/x-www-form-urlencoded") return "form";
  if (essence.startsWith("text/") || XML.test(essence) || JSON_LINES.test(essence)) return "text";
  // `file --mime` labels everything else "charset=binary".
  return (charsetOf(datacontenttype) ?? "binary") === "binary" ? undefined : "text";
}

/** Reads an event's payload; undefined if it has none. Never throws, and takes linear time. */
export function readPayload(event: PayloadOf): Payload | undefined {
  if (event.data === undefined) return undefined;
  const kind = declaredKind(event);
  if (kind === undefined) return unreadable("binary");
  const { bytes } = event.data;
  const charset = declaredCharset(event.datacontenttype, bytes);
  const decoded = decodeText(bytes, charset);
  if (decoded === undefined) return unreadable("charset");
  if (kind === "json") return readJson(decoded);
  if (kind === "form") return readForm(withoutMark(decoded.text), charset);
  return readText(decoded, JSON_LINES.test(essenceOf(event.datacontenttype!)));
}

/** The `text` that {@link readPayload} gives for a payload that is declared as JSON, without parsing it. Otherwise undefined. */
export function declaredJsonText(event: PayloadOf): string | undefined {
  if (declaredKind(event) !== "json") return undefined;
  const { bytes } = event.data!;
  const decoded = decodeText(bytes, declaredCharset(event.datacontenttype, bytes));
  return decoded && withoutMark(decoded.text);
}

function declaredCharset(mediaType: string | undefined, bytes: Uint8Array): string | undefined {
  if (mediaType === undefined || mediaType === "application/json") return undefined;
  return charsetOf(mediaType) ?? (XML.test(essenceOf(mediaType)) ? xmlEncodingOf(bytes) : undefined);
}

function readJson(decoded: DecodedText): Payload {
  const text = withoutMark(decoded.text);
  const json = replaceUnstorable(text);
  let root: unknown;
  try {
    root = JSON.parse(json);
  } catch {
    return unreadable("syntax", text);
  }
  if (!isWithinLimits(json)) return unreadable("limits", text);
  return { kind: "json", text, json, root, isVerbatim: decoded.isUtf8 && json === decoded.text };
}

function readText({ text, isUtf8 }: DecodedText, isJsonLines: boolean): Payload {
  if (text.includes("\0")) return unreadable("nul", text);
  const searchable = isJsonLines ? decodeJsonEscapes(text).replaceAll("\0", "\ufffd").toWellFormed() : text;
  return { kind: "text", text, searchable, isVerbatim: isUtf8 && searchable === text };
}

function readForm(text: string, charset: string | undefined): Payload {
  const fields = formToJson(text, charset);
  const root = JSON.parse(fields) as { readonly payload?: unknown };
  const form = { kind: "form", text, json: fields, root, isVerbatim: false } as const;
  // GitHub and Slack send their JSON in this field.
  if (typeof root.payload !== "string" || !OBJECT_WITH_MEMBERS.test(root.payload)) return form;
  const inner = readJson({ text: root.payload, isUtf8: false });
  if (inner.kind !== "json") return form;
  // Joining the texts keeps the numbers' digits. The form's own fields come last, so they win.
  const json = `${inner.json.trim().slice(0, -1)},${fields.slice(1)}`;
  return { ...form, json, fields, root: { ...(inner.root as object), ...root } };
}

function unreadable(reason: UnreadablePayload["reason"], text?: string): UnreadablePayload {
  return { kind: "unreadable", reason, text };
}

function withoutMark(text: string): string {
  return text.startsWith("\ufeff") ? text.slice(1) : text;
}
