/** Begins the name of a source, which is also the principal of its events. */
export const SOURCE_PREFIX = "sources/";

/** "sources/{id}". */
export function sourceName(id: string): string {
  return SOURCE_PREFIX + id;
}

/** The CloudEvents source of a source's events. */
export function eventSourceOf(id: string): string {
  return `/${sourceName(id)}`;
}

/** Followed by a source's id, the path to which its provider posts. */
export const INBOUND_PATH = "/v1/inbound/";
