import { IDEMPOTENCY_KEY_EXTENSION } from "../../lib/core/idempotency-key.ts";
import type { NewEvent } from "../cloudevents/plain-event.ts";
import { log, type LoggerOptions } from "../logger.ts";

/** It is global, because a process can have a logger for each request, and several copies of the SDK. */
const HAS_WARNED = Symbol.for("weir.hasWarnedOfBareId");

/** Warns, once in a process, of an event whose id will not deduplicate it. */
export function warnOfBareId(event: NewEvent, options: LoggerOptions = {}): void {
  if (event.id == null || event.time != null || HAS_WARNED in globalThis) return;
  if ((event.idempotencyKey ?? event.extensions?.[IDEMPOTENCY_KEY_EXTENSION]) !== undefined) return;
  Reflect.set(globalThis, HAS_WARNED, true);
  log(
    options,
    "warn",
    "an event has an id but no time, so it gets the current time, and sending it again creates a second event. To deduplicate it, also set a fixed time, or an idempotencyKey.",
  );
}
