import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";

import { ALL_DAYS, dayOf } from "../index-ranges.ts";
import { MAX_TERM_BYTES } from "../mapping.ts";

// Whether an event can be stored is decided here, from the event alone. No response of the cluster makes a dead letter.

/** An event cannot be stored. The message is a sentence that says why. */
export class RejectedEventError extends Error {
  override readonly name = "RejectedEventError";
}

/** Why an event cannot be stored; undefined if it can. Only records that did not pass through ingest have a reason. */
export function whyRejected(stored: StoredEvent): string | undefined {
  for (const name of ["source", "id", "type"] as const) {
    if (Buffer.byteLength(stored.event[name]) > MAX_TERM_BYTES)
      return `OpenSearch cannot index it: its ${name} is longer than ${MAX_TERM_BYTES} bytes.`;
  }
  const day = dayOf(occurredAt(stored));
  return day >= ALL_DAYS.firstDay && day < ALL_DAYS.endDay
    ? undefined
    : "Its time is not in the years 0 to 9999.";
}

/** @throws RejectedEventError if the event cannot be stored. */
export function assertStorable(stored: StoredEvent): void {
  const reason = whyRejected(stored);
  if (reason !== undefined) throw new RejectedEventError(reason);
}
