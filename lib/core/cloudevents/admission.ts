import { attributesOf, type Decoded } from "./attributes.ts";
import { encodedSize } from "./encoded-size.ts";
import { type CloudEvent } from "../event.ts";
import { IDEMPOTENCY_KEY_EXTENSION, MAX_IDEMPOTENCY_KEY_BYTES } from "../idempotency-key.ts";
import { createViolationCollector, quote } from "../violations.ts";
import { type Violation } from "../reason.ts";
import { timestampFrom } from "../encoding/timestamp.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { DAY_MS } from "../time-units.ts";

/** The limits on incoming events. Sizes are in UTF-8 bytes. */
export interface Limits {
  /** The size of the event in its canonical protobuf encoding. */
  readonly eventBytes: number;
  readonly idBytes: number;
  readonly sourceBytes: number;
  readonly subjectBytes: number;
  readonly typeBytes: number;
  /** The name of an attribute. CloudEvents says that names SHOULD NOT exceed 20 characters. */
  readonly attributeNameBytes: number;
  /** The value of any other attribute. */
  readonly attributeValueBytes: number;
  /** The number of extension attributes. */
  readonly extensions: number;
  /** Whether an event without a time is rejected. */
  readonly timeRequired: boolean;
  /** How far the event time may be ahead of the server's clock, in milliseconds. */
  readonly timeAheadMs: number;
  /** How far the event time may be behind the server's clock, in milliseconds. */
  readonly timeBehindMs: number;
}

/** The default limits. They keep every index key small enough for a PostgreSQL page. */
export const DEFAULT_LIMITS: Limits = {
  eventBytes: 1_048_576,
  idBytes: 512,
  sourceBytes: 1_024,
  subjectBytes: 1_024,
  typeBytes: 256,
  attributeNameBytes: 40,
  attributeValueBytes: 4_096,
  extensions: 64,
  timeRequired: true,
  timeAheadMs: DAY_MS,
  timeBehindMs: 90 * DAY_MS,
};

/**
 * Checks an event against the limits and returns all violations. Only ingest calls this: a record that is already in
 * the log is never rejected for its age or size.
 *
 * @param now The server's clock, in milliseconds since 1970.
 */
export function checkAdmission(event: CloudEvent, now: number, limits: Limits): Violation[] {
  const violations = createViolationCollector();
  const tooLarge = (field: string, what: () => string, actual: number, limit: number, unit: string): void => {
    if (actual <= limit) return;
    const metadata = { limit: String(limit), actual: String(actual), unit };
    violations.add(field, "TOO_LARGE", `${what()} has ${actual} ${unit}; the limit is ${limit}.`, metadata);
  };
  tooLarge("", () => "The event in its protobuf encoding", encodedSize(event), limits.eventBytes, "bytes");
  tooLarge("", () => "The event", event.extensions.size, limits.extensions, "extension attributes");
  for (const [name, value] of attributesOf(event)) {
    const limit = valueLimit(name, limits);
    // A UTF-16 code unit takes at most three bytes, so most attributes need no measuring.
    if (value.length * 3 <= limit && name.length <= limits.attributeNameBytes) continue;
    tooLarge(name, () => `The value of ${quote(name)}`, utf8Length(value), limit, "bytes");
    tooLarge(
      name,
      () => `The attribute name ${quote(name)}`,
      name.length,
      limits.attributeNameBytes,
      "bytes",
    );
  }
  if (event.extensions.get(IDEMPOTENCY_KEY_EXTENSION) === "") {
    const description = `The idempotency key is empty. Give it 1 to ${MAX_IDEMPOTENCY_KEY_BYTES} bytes, or leave it out.`;
    violations.add(IDEMPOTENCY_KEY_EXTENSION, "INVALID_ATTRIBUTES", description);
  }
  const window = timeViolation(event, now, limits);
  if (window !== undefined) violations.add(window.field, window.reason, window.description, window.metadata);
  const result = violations.result(() => undefined);
  return result.ok ? [] : [...result.violations];
}

/** Returns the violations from decoding an event, and those of {@link checkAdmission} for as much of it as was readable. */
export function checkDecoded(decoded: Decoded, now: number, limits: Limits): readonly Violation[] {
  if (decoded.ok) return checkAdmission(decoded.value, now, limits);
  if (decoded.draft === undefined) return decoded.violations;
  // An unreadable required attribute is also missing from the draft. Report it once.
  const reported = new Set(decoded.violations.map(({ field, reason }) => `${field} ${reason}`));
  const further = checkAdmission(decoded.draft, now, limits).filter(
    ({ field, reason }) => !reported.has(`${field} ${reason}`),
  );
  return [...decoded.violations, ...further];
}

function valueLimit(name: string, limits: Limits): number {
  if (name === "id") return limits.idBytes;
  if (name === "source") return limits.sourceBytes;
  if (name === "subject") return limits.subjectBytes;
  if (name === IDEMPOTENCY_KEY_EXTENSION) return MAX_IDEMPOTENCY_KEY_BYTES;
  return name === "type" ? limits.typeBytes : limits.attributeValueBytes;
}

function timeViolation({ time }: CloudEvent, now: number, limits: Limits): Violation | undefined {
  if (time === undefined) {
    if (!limits.timeRequired) return undefined;
    const description =
      "time is required. Add it, or set WEIR_TIME_REQUIRED=false on the server to accept events without a time.";
    return { field: "time", reason: "INVALID_ATTRIBUTES", description };
  }
  const at = time.seconds * 1_000 + time.nanos / 1_000_000;
  if (at >= now - limits.timeBehindMs && at <= now + limits.timeAheadMs) return undefined;
  const earliest = textOf(now - limits.timeBehindMs);
  const latest = textOf(now + limits.timeAheadMs);
  const advice = at < now ? "older events, raise WEIR_TIME_BEHIND" : "later times, raise WEIR_TIME_AHEAD";
  return {
    field: "time",
    reason: "TIME_OUT_OF_WINDOW",
    description: `time must be between ${earliest} and ${latest}, based on the server's clock; got ${quote(time.text)}. To accept ${advice}.`,
    metadata: { earliest, latest },
  };
}

function textOf(milliseconds: number): string {
  const whole = Math.floor(milliseconds);
  const seconds = Math.floor(whole / 1_000);
  return timestampFrom(seconds, (whole - seconds * 1_000) * 1_000_000).text;
}
