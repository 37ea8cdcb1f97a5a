import { type CloudEvent, type EventSummary, type StoredEvent } from "../event.ts";
import {
  DERIVED_KEY,
  IDEMPOTENCY_KEY_EXTENSION,
  idempotencyKeyOf,
  isDerivedKey,
  withoutReplaySuffix,
} from "../idempotency-key.ts";
import { CAUSATION_ID, CAUSATION_SOURCE, CORRELATION_ID } from "../journey/causes.ts";
import { canonicalJson, canonicalMediaType } from "../payload/canonical.ts";
import { PROVIDERS } from "../signatures/providers.ts";
import { canonicalKeptOf } from "../sources/kept.ts";
import { HASH_PREFIX, isFromSource } from "../sources/name.ts";
import { TENANT_EXTENSION } from "../tenants/tenant.ts";

/** A stored event, with or without its payload. */
export type StoredAttributes = Pick<EventSummary, keyof StoredEvent>;

/** The extensions of CloudEvents' distributed tracing. Each attempt can have its own. */
const TRACE_CONTEXT: ReadonlySet<string> = new Set(["traceparent", "tracestate"]);

/** What the SDKs add by themselves. A handler can record the same event for several causes. */
const ADDED_BY_SDKS: ReadonlySet<string> = new Set([
  ...TRACE_CONTEXT,
  CAUSATION_ID,
  CAUSATION_SOURCE,
  CORRELATION_ID,
  IDEMPOTENCY_KEY_EXTENSION,
]);

const FORMATS = Object.values(PROVIDERS).map(({ inbound }) => inbound);

/** Whether a provider sends this event again with another body, so that only its id can tell a retry. */
function mayBodyVary({ id, type }: Pick<CloudEvent, "id" | "type">): boolean {
  const format = FORMATS.find(
    ({ typePrefix }) => typePrefix !== undefined && type.startsWith(`${typePrefix}.`),
  );
  // A hash covers all of the body but the counter. An id that a user chose could be that of another event.
  return format?.bodyVaries === true || (format?.attemptCounter !== undefined && id.startsWith(HASH_PREFIX));
}

/**
 * Whether a record that has a stored event's identity or idempotency key is another event, and no retry of that one.
 *
 * @param isSamePayload what {@link haveSamePayload} says of the two.
 */
export function isConflict(
  first: StoredAttributes,
  repeat: StoredAttributes,
  isSamePayload: boolean,
): boolean {
  const [a, b] = [first.event, repeat.event];
  if (a.extensions.get(TENANT_EXTENSION) !== b.extensions.get(TENANT_EXTENSION)) return true;
  // Nothing else is left to compare.
  if (first.eraseTime !== undefined || repeat.eraseTime !== undefined) return false;
  if (a.type !== b.type) return true;

  const isFromProvider = isFromSource(first) && isFromSource(repeat);
  if (isFromProvider && canonicalKeptOf(a) !== canonicalKeptOf(b)) return true;
  if (isFromProvider && mayBodyVary(a)) return false;
  if (a.subject !== b.subject || !isSamePayload) return true;
  // A source takes the other attributes from the request's headers.
  if (isFromProvider) return false;
  const key = idempotencyKeyOf(a);
  const repeatKey = idempotencyKeyOf(b);
  if (key !== undefined && key === repeatKey) {
    if (repeat.hasCopiedKey && !haveSameTime(a, b)) return true;
    // A producer that chose a key has said that the two are one event. Nobody has said so of a derived key.
    return DERIVED_KEY.test(key) && statedAttributesOf(a) !== statedAttributesOf(b);
  }

  // An outbox leaves a derived key out of a copy, and so may someone who edits an export.
  const lacksDerivedKey = repeatKey === undefined && isDerivedKey(key);
  const isCompared = (name: string): boolean =>
    name === IDEMPOTENCY_KEY_EXTENSION ? !lacksDerivedKey : !TRACE_CONTEXT.has(name);
  return (
    a.id !== b.id ||
    !haveSameTime(a, b) ||
    canonicalMediaType(a.datacontenttype) !== canonicalMediaType(b.datacontenttype) ||
    a.dataschema !== b.dataschema ||
    [...a.extensions.keys(), ...b.extensions.keys()].some(
      (name) => isCompared(name) && a.extensions.get(name) !== b.extensions.get(name),
    )
  );
}

/** An identity has only microseconds, so this compares the nanoseconds too. Different spellings of one instant are equal. */
function haveSameTime(a: Pick<CloudEvent, "time">, b: Pick<CloudEvent, "time">): boolean {
  return a.time?.seconds === b.time?.seconds && a.time?.nanos === b.time?.nanos;
}

/**
 * Returns a text that two events with one derived key share if their producer gave them the same id, media type, schema and
 * extensions. The keys of replayed conflicts contain its hash, so it must not change.
 */
export function statedAttributesOf(
  event: Pick<CloudEvent, "id" | "datacontenttype" | "dataschema" | "extensions">,
): string {
  const { id, datacontenttype, dataschema, extensions } = event;
  const stated = [...extensions].filter(([name]) => !ADDED_BY_SDKS.has(name));
  const sorted = stated.toSorted(([a], [b]) => (a < b ? -1 : 1));
  return JSON.stringify([withoutReplaySuffix(id), canonicalMediaType(datacontenttype), dataschema, sorted]);
}

/** Many small repeats of one large event must not each parse it. */
const jsonOfFirsts = new WeakMap<CloudEvent, string | undefined>();

/** Whether both events have no payload, the same bytes and protobuf type, or JSON with equal values. */
export function haveSamePayload(first: CloudEvent, repeat: CloudEvent): boolean {
  const [a, b] = [first.data, repeat.data];
  if (a === undefined || b === undefined) return a === b;
  if (a.protoType !== b.protoType) return false;
  if (a.bytes.length === b.bytes.length && a.bytes.every((byte, at) => byte === b.bytes[at])) return true;
  const json = jsonOfFirsts.getOrInsertComputed(first, () => canonicalJson(first));
  return json !== undefined && json === canonicalJson(repeat);
}
