import { asciiSet, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { attributesOf, type Decoded, decodedFrom } from "./attributes.ts";
import { type ContentMode, contentModeOf, isCloudEventsMediaType } from "./content-mode.ts";
import { type CloudEvent } from "../event.ts";
import { createViolationCollector, type ViolationCollector, quote } from "../violations.ts";
import { isJsonMediaType, quotedStringEnd } from "./media-type.ts";
import { percentDecode, percentEncode } from "../encoding/percent.ts";
import { type Violation } from "../reason.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "./structured-json.ts";

/** HTTP headers as name-value pairs, in any case. Repeated headers must stay separate, not joined. */
export type HttpHeaders = readonly (readonly [name: string, value: string])[];

const PREFIX = "ce-";
// HTTP binding § 3.1.3.2: U+0021 to U+007E without the double quote and the percent sign.
const UNENCODED = asciiSet(`${LETTERS_AND_DIGITS}!#$&'()*+,-./:;<=>?@[\\]^_\`{|}~`);

/** Determines an HTTP message's content mode from its headers (HTTP binding § 3). */
export function httpContentMode(headers: HttpHeaders): ContentMode {
  let contentType: string | undefined;
  let hasSpecVersion = false;
  for (const [name, value] of headers) {
    const lower = name.toLowerCase();
    if (lower === "content-type") contentType ??= value;
    if (lower === "ce-specversion") hasSpecVersion = true;
  }
  return contentModeOf(contentType, hasSpecVersion);
}

/**
 * Decodes a binary-mode event from an HTTP message (HTTP binding § 3.1). Never throws. Content-Type becomes
 * `datacontenttype`, and other headers without `ce-` are ignored. Rejects `ce-datacontenttype`, repeated headers, and
 * values that are not printable ASCII or do not percent-decode to valid UTF-8.
 *
 * HTTP cannot distinguish a missing body from an empty one. An empty body means no data, unless Content-Type declares a
 * non-JSON type, in which case it is an empty payload.
 */
export function decodeHttpBinary(headers: HttpHeaders, body: Uint8Array): Decoded {
  const violations = createViolationCollector();
  const attributes: [string, string | undefined][] = [];
  let contentType: string | undefined;
  for (const [header, value] of headers) {
    const lower = header.toLowerCase();
    if (lower === "content-type") {
      const type = trimSpace(value);
      contentType ??= type;
      attributes.push(["datacontenttype", type]);
    } else if (lower === "ce-datacontenttype") {
      const message = "ce-datacontenttype is not allowed; use the Content-Type header instead.";
      violations.add("datacontenttype", "INVALID_ATTRIBUTES", message);
    } else if (lower.startsWith(PREFIX)) {
      const name = lower.slice(PREFIX.length);
      attributes.push([name, headerValue(name, value, violations)]);
    }
  }
  const isNothing = body.length === 0 && (contentType === undefined || isJsonMediaType(contentType));
  const data = isNothing ? undefined : { bytes: body, protoType: undefined };
  const decoded = decodedFrom({ attributes, data }, violations);
  if (decoded.ok) return decoded;
  const [first, ...rest] = decoded.violations;
  const explain = (violation: Violation): Violation => explainDecoding(violation, headers);
  return { ...decoded, violations: [explain(first), ...rest.map(explain)] };
}

/** A value such as "/my%20folder" looks valid to its sender, who may not know that it is decoded before it is checked. */
function explainDecoding(violation: Violation, headers: HttpHeaders): Violation {
  const name = PREFIX + violation.field;
  const [, sent = ""] = headers.find(([header]) => header.toLowerCase() === name) ?? [];
  const read = percentDecode(sent);
  if (read === undefined || read === sent) return violation;
  const advice = `The header ${quote(name)} was percent-decoded to ${quote(read)}. Write each "%" as "%25" (${quote(sent.replaceAll("%", "%25"))}), or send the event in structured mode.`;
  return { ...violation, description: `${violation.description} ${advice}` };
}

/**
 * Encodes an event in binary mode. It round-trips through `decodeHttpBinary`, except that HTTP cannot carry `protoType`
 * or distinguish no data from empty data. An event whose `datacontenttype` is a CloudEvents media type would be
 * mistaken for structured mode, so it is sent in structured mode.
 */
export function encodeHttpBinary(event: CloudEvent): {
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Uint8Array;
} {
  if (event.datacontenttype !== undefined && isCloudEventsMediaType(event.datacontenttype)) {
    return { headers: [["content-type", STRUCTURED_JSON]], body: encodeStructuredJson(event) };
  }
  const headers = Array.from(attributesOf(event), ([name, value]): [string, string] =>
    name === "datacontenttype" ? ["content-type", value] : [PREFIX + name, percentEncode(value, UNENCODED)],
  );
  return { headers, body: event.data?.bytes ?? new Uint8Array() };
}

function headerValue(name: string, header: string, violations: ViolationCollector): string | undefined {
  const value = trimSpace(header);
  if (/[^ -~]/.test(value)) {
    return fail(name, "has characters outside printable ASCII; percent-encode their UTF-8 bytes", violations);
  }
  const text = unquote(value);
  if (text === undefined) {
    return fail(
      name,
      'starts with a double quote but is not a valid quoted string; write the quote as "%22"',
      violations,
    );
  }
  const decoded = percentDecode(text);
  if (decoded !== undefined) return decoded;
  return fail(name, 'is not percent-encoded UTF-8; write the percent sign itself as "%25"', violations);
}

function fail(name: string, what: string, violations: ViolationCollector): undefined {
  const header = quote(PREFIX + name);
  violations.add(
    name,
    "INVALID_ATTRIBUTES",
    `The value of header ${header} ${what} (HTTP binding § 3.1.3.2).`,
  );
}

/**
 * Returns the text of a header's value, which may be a quoted string, or undefined if the quoting is invalid. Older
 * senders quote attributes instead of encoding spaces (HTTP binding § 3.1.3.2).
 */
export function unquote(value: string): string | undefined {
  if (!value.startsWith('"')) return value;
  if (quotedStringEnd(value, 0) !== value.length) return undefined;
  return value.slice(1, -1).replace(/\\(.)/g, "$1");
}

// A regular expression for both ends would take quadratic time on a value with a long run of spaces inside.
function trimSpace(value: string): string {
  let start = 0;
  let end = value.length;
  while (start < end && isSpace(value.charCodeAt(start))) start += 1;
  while (end > start && isSpace(value.charCodeAt(end - 1))) end -= 1;
  return start === 0 && end === value.length ? value : value.slice(start, end);
}

function isSpace(code: number): boolean {
  return code === 0x20 || code === 0x09;
}
