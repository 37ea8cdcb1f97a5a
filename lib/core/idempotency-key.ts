import { type CloudEvent } from "./event.ts";

/** The extension attribute that holds an event's idempotency key. */
export const IDEMPOTENCY_KEY_EXTENSION = "weiridempotencykey";

/** The longest key that ingest accepts, whatever its settings. */
export const MAX_IDEMPOTENCY_KEY_BYTES = 256;

/**
 * An event repeats an earlier one that has the same source, tenant and key. A record that has not passed ingest can have a
 * key of any length, and an empty one counts as none.
 */
export function idempotencyKeyOf({ extensions }: Pick<CloudEvent, "extensions">): string | undefined {
  return extensions.get(IDEMPOTENCY_KEY_EXTENSION) || undefined;
}
