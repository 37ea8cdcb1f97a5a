import { type Decoded } from "#core/cloudevents/attributes.ts";
import { type HttpHeaders, unquote } from "#core/cloudevents/http-binary.ts";
import { type CloudEvent } from "#core/event.ts";
import { IDEMPOTENCY_KEY_EXTENSION } from "#core/idempotency-key.ts";
import { type Result, type Violation } from "#core/reason.ts";
import { reject } from "#core/violations.ts";
import { invalidField } from "../rpc/errors.ts";
import { type Arrival } from "./event-formats.ts";

const HEADER = "idempotency-key";

/**
 * Gives an event the key in its request's Idempotency-Key header, unless it has one of its own. The value may be bare, as
 * Stripe takes it, or a quoted string, as in the IETF's draft.
 */
export function withHeaderKey(arrival: Arrival, headers: HttpHeaders): Arrival {
  const values = headers.filter(([name]) => name === HEADER).map(([, value]) => value);
  const event = arrival.decoded.ok ? arrival.decoded.value : arrival.decoded.draft;
  if (values.length === 0 || event === undefined || event.extensions.has(IDEMPOTENCY_KEY_EXTENSION))
    return arrival;
  return {
    decoded: addKey(arrival.decoded, event, readKey(values)),
    path: (field) => (field === IDEMPOTENCY_KEY_EXTENSION ? HEADER : arrival.path(field)),
  };
}

/** Returns an RPC's Idempotency-Key header, if it has one, in the form of an HTTP request's headers. */
export function keyHeaderOf(headers: Headers): HttpHeaders {
  const value = headers.get(HEADER);
  return value === null ? [] : [[HEADER, value]];
}

/**
 * Throws INVALID_ARGUMENT if a batch or a stream has the header, and one of its valid events has no key of its own. Keys
 * made of the header and each event's index would name other events when a part is sent again.
 *
 * @param first the number by which the sender knows the first of these events.
 */
export function requireOwnKeys(events: readonly Decoded[], headers: HttpHeaders, first: bigint = 1n): void {
  if (!headers.some(([name]) => name === HEADER)) return;
  const index = events.findIndex((each) => each.ok && !each.value.extensions.has(IDEMPOTENCY_KEY_EXTENSION));
  if (index < 0) return;
  const description = `The header Idempotency-Key cannot deduplicate a batch or a stream, and event ${first + BigInt(index)} has no key of its own. Give each event a key in the extension ${IDEMPOTENCY_KEY_EXTENSION}, or remove the header.`;
  throw invalidField(HEADER, "INVALID_REQUEST", description);
}

function readKey([value = "", ...others]: readonly string[]): Result<string> {
  const fail = (problem: string): Result<never> =>
    reject(IDEMPOTENCY_KEY_EXTENSION, "INVALID_ATTRIBUTES", `The header Idempotency-Key ${problem}.`);
  if (others.length > 0) return fail("is given more than once; give it once");
  if (/[^ -~]/.test(value))
    return fail(
      `may have only printable ASCII; put such a key in the extension ${IDEMPOTENCY_KEY_EXTENSION}`,
    );
  const key = unquote(value);
  if (key === undefined) return fail("starts with a double quote but is not a valid quoted string");
  return { ok: true, value: key };
}

function addKey(decoded: Decoded, event: CloudEvent, key: Result<string>): Decoded {
  if (!key.ok) {
    const earlier: readonly Violation[] = decoded.ok ? [] : decoded.violations;
    return { ok: false, violations: [...key.violations, ...earlier], draft: event };
  }
  const entries = [...event.extensions, [IDEMPOTENCY_KEY_EXTENSION, key.value] as const];
  const keyed = { ...event, extensions: new Map(entries.toSorted(([a], [b]) => (a < b ? -1 : 1))) };
  return decoded.ok ? { ok: true, value: keyed } : { ...decoded, draft: keyed };
}
