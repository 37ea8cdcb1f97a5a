import { checkAdmission, DEFAULT_LIMITS, type Limits } from "../cloudevents/admission.ts";
import {
  type AttributeRead,
  decodedFrom,
  MAX_ATTRIBUTES,
  tooManyAttributes,
} from "../cloudevents/attributes.ts";
import { type CloudEvent } from "../event.ts";
import { type Result } from "../reason.ts";
import { createViolationCollector, quote, type ViolationCollector } from "../violations.ts";

/** An event as an application recorded it. Only the presence of its type and source has been checked. */
export interface RecordedEvent {
  readonly id: string;
  readonly source: string;
  readonly type: string;
  readonly subject: string | null;
  /** RFC 3339, unless the time is outside the years 1 to 9999. */
  readonly time: string;
  readonly datacontenttype: string | null;
  /** Any JSON value. A valid one is null or an object, which may also hold `dataschema`. */
  readonly extensions: unknown;
  readonly data: Uint8Array | null;
}

/** The most that the WEIR_MAX_… settings allow. An event that is rejected with these limits can never be published. */
export const HIGHEST_LIMITS: Limits = {
  ...DEFAULT_LIMITS,
  eventBytes: 1_572_864,
  attributeNameBytes: 256,
  attributeValueBytes: 65_536,
  extensions: 256,
};

/** Applies ingest's checks to a recorded event, except the time window: waiting in an outbox is not the event's fault. */
export function admitRecordedEvent(recorded: RecordedEvent, limits: Limits): Result<CloudEvent> {
  const violations = createViolationCollector();
  const extensions = readExtensions(recorded.extensions, violations);
  if (extensions.length > MAX_ATTRIBUTES) return tooManyAttributes();
  const attributes: AttributeRead[] = [
    ["specversion", "1.0"],
    ["id", recorded.id],
    ["source", recorded.source],
    ["type", recorded.type],
    ["subject", recorded.subject],
    ["time", recorded.time],
    ["datacontenttype", recorded.datacontenttype],
    ...extensions,
  ];
  const data = recorded.data === null ? undefined : { bytes: recorded.data, protoType: undefined };
  const decoded = decodedFrom({ attributes, data }, violations);
  if (!decoded.ok) return decoded;
  const anyTime = { ...limits, timeAheadMs: Infinity, timeBehindMs: Infinity };
  const [violation, ...further] = checkAdmission(decoded.value, 0, anyTime);
  return violation === undefined ? decoded : { ok: false, violations: [violation, ...further] };
}

/** Lists a recorded event's attributes for display, whether or not they are valid. */
export function recordedAttributes(recorded: RecordedEvent): Record<string, string> {
  const { id, source, type, subject, time, datacontenttype, extensions } = recorded;
  const others = isObject(extensions) ? extensions : { extensions };
  return Object.fromEntries(
    [...Object.entries(others), ...Object.entries({ id, source, type, subject, time, datacontenttype })]
      .filter(([, value]) => value !== null)
      .map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)]),
  );
}

function readExtensions(extensions: unknown, violations: ViolationCollector): AttributeRead[] {
  if (extensions === null) return [];
  if (!isObject(extensions)) {
    violations.add("extensions", "INVALID_ATTRIBUTES", "extensions must be a JSON object.");
    return [];
  }
  return Object.entries(extensions).map(([name, value]): AttributeRead => {
    if (value === null || typeof value === "string") return [name, value];
    if (typeof value === "boolean" || (typeof value === "number" && value === (value | 0)))
      return [name, String(value)];
    const description = `The attribute ${quote(name)} must be a string, a boolean or a 32-bit integer.`;
    violations.add(name, "INVALID_ATTRIBUTES", description);
    return [name, undefined];
  });
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
