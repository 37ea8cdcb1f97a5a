import { checkAdmission, DEFAULT_LIMITS, type Limits } from "../../lib/core/cloudevents/admission.ts";
import { encodedSize } from "../../lib/core/cloudevents/encoded-size.ts";
import type { CloudEvent } from "../../lib/core/event.ts";
import { IDEMPOTENCY_KEY_EXTENSION, isDerivedKey } from "../../lib/core/idempotency-key.ts";
import { checkKeys } from "../checks.ts";
import { decodeMessage } from "../cloudevents/json-event.ts";
import { fromNewEvent, type NewEvent, withDerivedKey } from "../cloudevents/plain-event.ts";
import { activeTraceContext } from "../ingest/trace-context.ts";
import { checkSchemaOptions, SCHEMA_KEYS, type SchemaOptions } from "../schemas/schema.ts";

/** Options of `createOutbox`, `createTestOutbox` and `recordEventStatement`. */
export interface OutboxOptions<Events = unknown> extends SchemaOptions<Events> {
  /** Your server's event limits, if they differ from the defaults. */
  readonly limits?: Partial<Limits> | undefined;
}

/** The keys of {@link OutboxOptions}. */
export const OUTBOX_KEYS: readonly string[] = ["limits", ...SCHEMA_KEYS];

/** Fills in the id, time and trace context of events. Throws a TypeError for one that `publish` would reject. */
interface Checker {
  check(event: NewEvent): CloudEvent;
  checkAll(events: readonly NewEvent[]): CloudEvent[];
}

/** PostgreSQL holds several copies of a statement's parameter in memory. */
const MAX_BATCH_MIB = 64;

/** Checks the options of an outbox or a test client, and returns the limits with their defaults. */
export function readLimits(options: OutboxOptions): Limits {
  checkKeys(options, OUTBOX_KEYS);
  checkSchemaOptions(options);
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  checkKeys(limits, Object.keys(DEFAULT_LIMITS));
  return limits;
}

/** Creates the checks that real and test outboxes share. Throws a TypeError for an invalid option. */
export function createChecker(options: OutboxOptions): Checker {
  const limits = readLimits(options);

  function check(event: NewEvent): CloudEvent {
    const keyed = withDerivedKey(withoutCopiedKey(event));
    const { id = crypto.randomUUID(), extensions: own } = keyed;
    const extensions = own?.["traceparent"] === undefined ? { ...own, ...activeTraceContext() } : own;
    const decoded = decodeMessage(fromNewEvent({ ...keyed, id, extensions }, options));
    const violations = checkAdmission(decoded, Date.now(), limits);
    if (violations.length === 0) return decoded;
    const problems = violations.map(({ description }) => description).join(" ");
    const isLimit = violations.some(({ reason }) => reason !== "INVALID_ATTRIBUTES");
    throw new TypeError(
      isLimit ? `${problems} If your Weir has other limits, pass the option limits.` : problems,
    );
  }

  function checkAll(events: readonly NewEvent[]): CloudEvent[] {
    if (!Array.isArray(events)) throw new TypeError("recordAll needs an array of events");
    const checked = Array.from(events, (event: NewEvent, index) => {
      try {
        return check(event);
      } catch (cause) {
        throw new TypeError(`events[${index}]: ${(cause as Error).message}`, { cause });
      }
    });
    if (checked.reduce((bytes, event) => bytes + encodedSize(event), 0) > MAX_BATCH_MIB * 2 ** 20)
      throw new TypeError(
        `recordAll takes at most ${MAX_BATCH_MIB} MiB of events. Call it several times in the same transaction.`,
      );
    return checked;
  }

  return { check, checkAll };
}

/**
 * Leaves out the derived key of an event that has its own time, as a copy of a stored event does. An outbox does not keep
 * whether a time was given, so with that key an edited copy would pass for a retry.
 */
function withoutCopiedKey(event: NewEvent): NewEvent {
  const key = event?.extensions?.[IDEMPOTENCY_KEY_EXTENSION];
  if (typeof key !== "string" || !isDerivedKey(key) || event.time === undefined) return event;
  return { ...event, extensions: { ...event.extensions, [IDEMPOTENCY_KEY_EXTENSION]: undefined } };
}
