import { createHash } from "sha256-uint8array";
import { encoder } from "../encoding/utf8.ts";
import { type EventIdentity } from "../event-name.ts";

/** The attribute of the CloudEvents correlation extension that has the id of an event's cause. */
export const CAUSATION_ID = "causationid";
/** Weir's own attribute for the source of that cause, because an id is unique only within its source. */
export const CAUSATION_SOURCE = "weircausationsource";
/** The attribute of the CloudEvents correlation extension that the events of a chain share. */
export const CORRELATION_ID = "correlationid";

/**
 * The correlation id for the effects of an event that has none. It is a hash, because it reaches the readers of every
 * later event. Stored events have it and the Python package repeats it, so it must not change.
 */
export function newCorrelationId({ source, id }: EventIdentity): string {
  const bytes = encoder.encode(`${source} ${id}`);
  return createHash("sha256").update(bytes).digest("hex").slice(0, 32);
}
