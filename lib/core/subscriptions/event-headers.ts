import { asciiSet } from "../encoding/ascii.ts";
import { percentEncode } from "../encoding/percent.ts";
import { type Result } from "../reason.ts";
import { createViolationCollector } from "../violations.ts";
import { checkCustomHeader } from "./custom-headers.ts";
import { parseText, type Values, valuesOf } from "./placeholders.ts";
import { checkPlaceholderCount } from "./template.ts";
import { type OutgoingEvent } from "./template-fields.ts";

/** Fills in headers. Each value is printable ASCII of at most 1 KiB, and a header whose value is empty is left out. */
export type EventHeaders = (event: OutgoingEvent) => [name: string, value: string][];

const MAX_HEADERS = 20;
const MAX_VALUE_LENGTH = 1_024;

const PRINTABLE = String.fromCharCode(...Array.from({ length: 95 }, (_, index) => 0x20 + index));
const UNENCODED = asciiSet(PRINTABLE.replace("%", ""));
/** An escape that continues a character in UTF-8. */
const CONTINUATION = /^%[89AB]/;

/**
 * Parses headers whose values have placeholders. Violations are on the field "event_headers" and its entries.
 *
 * @param tenant applies the rules for a tenant: fewer fields, and fewer placeholders.
 */
export function parseEventHeaders(
  headers: Readonly<Record<string, string>>,
  tenant?: string,
): Result<EventHeaders> {
  const violations = createViolationCollector();
  const invalid = (field: string, problem: string): void => violations.add(field, "INVALID_REQUEST", problem);
  const entries = Object.entries(headers);
  const excess =
    entries.length > MAX_HEADERS
      ? `At most ${MAX_HEADERS} event headers are allowed.`
      : tenant && checkPlaceholderCount(Object.values(headers).join(" "));
  if (excess) invalid("event_headers", excess);
  const parsed: [string, (values: Values) => string][] = [];
  for (const [name, text] of excess ? [] : entries) {
    const fill = checkEventHeader(name, text) ?? parseText(text, tenant);
    if (typeof fill === "string") invalid(eventHeaderField(name), fill);
    else parsed.push([name, fill]);
  }
  return violations.result(() => (event) => {
    if (parsed.length === 0) return [];
    const whole = valuesOf(event);
    // Many placeholders can each stand for a whole payload.
    const values: Values = { ...whole, text: (each) => whole.text(each).slice(0, MAX_VALUE_LENGTH + 1) };
    return parsed
      .map(([name, fill]): [string, string] => [name, toHeaderValue(fill(values))])
      .filter(([, value]) => value !== "");
  });
}

/** The field that a violation of one header is on. A bad name is left out, because it is often a whole header line. */
export function eventHeaderField(name: string): string {
  return /^[\w-]{1,40}$/.test(name) ? `event_headers.${name}` : "event_headers";
}

function checkEventHeader(name: string, text: string): string | undefined {
  if (/^(authorization|cookie)$/i.test(name))
    return "An event cannot supply a credential. Make this a custom header, whose value is secret.";
  if (text.length > MAX_VALUE_LENGTH) return `The value is longer than ${MAX_VALUE_LENGTH} characters.`;
  return checkCustomHeader(name, text);
}

function toHeaderValue(text: string): string {
  const encoded = percentEncode(text.slice(0, MAX_VALUE_LENGTH + 1).toWellFormed(), UNENCODED);
  let end = Math.min(encoded.length, MAX_VALUE_LENGTH);
  const lastEscape = encoded.lastIndexOf("%", end - 1);
  if (lastEscape >= 0 && lastEscape + 3 > end) end = lastEscape;
  while (CONTINUATION.test(encoded.slice(end, end + 2))) end -= 3;
  // HTTP does not keep spaces at either end.
  return encoded.slice(0, end).trim();
}
