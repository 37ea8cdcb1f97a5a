import { type Result } from "../reason.ts";
import { isSubscriptionId } from "../subscriptions/name.ts";
import { reject } from "../violations.ts";

/** Begins the name of a source, which is also the principal of its events. */
export const SOURCE_PREFIX = "sources/";

/** Whether a text can be a source's id. The rule is that of subscriptions. */
export function isSourceId(id: string): boolean {
  return isSubscriptionId(id);
}

/** "sources/{id}". */
export function sourceName(id: string): string {
  return SOURCE_PREFIX + id;
}

/** Returns the id of the source with this name, or INVALID_NAME for that field. */
export function parseSourceName(name: string, field: string): Result<string> {
  const id = name.slice(SOURCE_PREFIX.length);
  if (name.startsWith(SOURCE_PREFIX) && isSourceId(id)) return { ok: true, value: id };
  return reject(field, "INVALID_NAME", "This is not the name of a source. Use sources/{id}.");
}

/** The CloudEvents source of a source's events. */
export function eventSourceOf(id: string): string {
  return `/${sourceName(id)}`;
}

/** The id of the source whose events have this CloudEvents source, whether or not it exists. */
export function sourceIdIn(eventSource: string): string | undefined {
  const id = eventSource.slice(SOURCE_PREFIX.length + 1);
  return eventSource === eventSourceOf(id) ? id : undefined;
}

/** Whether a source made this event. No publisher can choose its principal. */
export function isFromSource({
  event,
  principal,
}: {
  readonly event: { readonly source: string };
  readonly principal?: string;
}): boolean {
  const id = sourceIdIn(event.source);
  return id !== undefined && principal === sourceName(id);
}

/** Followed by a source's id, the path to which its provider posts. */
export const INBOUND_PATH = "/v1/inbound/";

/** Begins the id of an event whose request had no usable id. */
export const HASH_PREFIX = "sha256:";
