import { type EventSummary, type StoredEvent } from "../event.ts";
import { idempotencyKeyOf } from "../idempotency-key.ts";
import { PROVIDERS } from "../signatures/providers.ts";
import { isFromSource } from "../sources/name.ts";
import { TENANT_EXTENSION } from "../tenants/tenant.ts";

/** A stored event, with or without its payload. */
export type StoredAttributes = Pick<EventSummary, keyof StoredEvent>;

/** The extensions of CloudEvents' distributed tracing. Each attempt can have its own. */
const TRACE_CONTEXT: ReadonlySet<string> = new Set(["traceparent", "tracestate"]);

const VARYING_TYPE_PREFIXES = Object.values(PROVIDERS).flatMap(({ inbound }) =>
  inbound.bodyVaries ? `${inbound.typePrefix}.` : [],
);

/**
 * Whether a record that has a stored event's identity or idempotency key is another event, and no retry of that one.
 *
 * @param isSamePayload both have the same bytes and protobuf type, or no payload.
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
  if (isFromProvider && VARYING_TYPE_PREFIXES.some((prefix) => a.type.startsWith(prefix))) return false;
  if (a.subject !== b.subject || !isSamePayload) return true;
  // A source takes the other attributes from the request's headers.
  if (isFromProvider) return false;
  const key = idempotencyKeyOf(a);
  if (key !== undefined && key === idempotencyKeyOf(b)) return false;

  return (
    a.id !== b.id ||
    // An identity has only microseconds. Different spellings of one instant are equal.
    a.time?.seconds !== b.time?.seconds ||
    a.time?.nanos !== b.time?.nanos ||
    a.datacontenttype !== b.datacontenttype ||
    a.dataschema !== b.dataschema ||
    [...a.extensions.keys(), ...b.extensions.keys()].some(
      (name) => !TRACE_CONTEXT.has(name) && a.extensions.get(name) !== b.extensions.get(name),
    )
  );
}
