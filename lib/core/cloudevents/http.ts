import { type Decoded } from "./attributes.ts";
import { decodeBatchJson } from "./batch-json.ts";
import { decodeBatchProtobuf } from "./batch-protobuf.ts";
import { quote, reject } from "../violations.ts";
import { decodeHttpBinary, type HttpHeaders, httpContentMode } from "./http-binary.ts";
import { type Result } from "../reason.ts";
import { decodeStructuredJson } from "./structured-json.ts";
import { decodeStructuredProtobuf } from "./structured-protobuf.ts";

/** An event format that can be read and written. */
export type EventFormat = "json" | "protobuf";

/** The content of an HTTP message: one event or a batch. Each event may be rejected individually. */
export type HttpEvents =
  | { readonly mode: "binary"; readonly event: Decoded }
  | { readonly mode: "structured"; readonly format: EventFormat; readonly event: Decoded }
  | { readonly mode: "batch"; readonly format: EventFormat; readonly events: readonly Decoded[] };

/**
 * Decodes an HTTP message in the content mode given by its headers (HTTP binding § 3). Never throws and takes linear
 * time. Payloads may share memory with the body.
 *
 * The whole message is rejected, with the field "", in these cases:
 * - UNKNOWN_MODE: it is not a CloudEvent.
 * - UNSUPPORTED_MEDIA_TYPE: the event format is unknown.
 * - MALFORMED: Content-Type is repeated, or a batch cannot be split into events.
 * - TOO_LARGE: a batch has more than `maxEvents` events.
 */
export function decodeHttp(
  headers: HttpHeaders,
  body: Uint8Array,
  { maxEvents }: { readonly maxEvents: number },
): Result<HttpEvents> {
  const contentMode = httpContentMode(headers);
  const { mode } = contentMode;
  if (mode === "unknown")
    return reject("", "UNKNOWN_MODE", `The message is not a CloudEvent. ${SUPPORTED_FORMATS}`);
  if (mode === "binary") return { ok: true, value: { mode, event: decodeHttpBinary(headers, body) } };
  const { format } = contentMode;
  if (format !== "json" && format !== "protobuf") {
    const problem = `The event format ${quote(format)} is not supported.`;
    return reject("", "UNSUPPORTED_MEDIA_TYPE", `${problem} ${SUPPORTED_FORMATS}`);
  }
  if (isContentTypeRepeated(headers)) {
    return reject("", "MALFORMED", "The header Content-Type is given more than once; give it once.");
  }
  if (mode === "structured") {
    const event = format === "json" ? decodeStructuredJson(body) : decodeStructuredProtobuf(body);
    return { ok: true, value: { mode, format, event } };
  }
  const events = format === "json" ? decodeBatchJson(body, maxEvents) : decodeBatchProtobuf(body, maxEvents);
  return events.ok ? { ok: true, value: { mode, format, events: events.value } } : events;
}

const SUPPORTED_FORMATS =
  "Send an event as application/cloudevents+json or application/cloudevents+protobuf, or with its attributes in ce- headers (ce-specversion: 1.0, …) and its data as the body. Send a batch as application/cloudevents-batch+json or application/cloudevents-batch+protobuf.";

function isContentTypeRepeated(headers: HttpHeaders): boolean {
  let count = 0;
  for (const [name] of headers) if (name.toLowerCase() === "content-type") count += 1;
  return count > 1;
}
