import { percentEncode } from "#core/encoding/percent.ts";
import { ENCODED } from "#core/event-types/name.ts";

/** By the first segment of an address, the page that shows the resource, and the collection in the resource's name. */
const PAGES: ReadonlyMap<string, readonly [page: string, collection: string]> = new Map([
  ...["subscriptions", "sources", "tenants", "consumers", "outboxes", "erasures"].map(
    (each) => [each, [each, each]] as const,
  ),
  ["events", ["event", "events"]],
  ["event-types", ["event-types", "eventTypes"]],
  ["dead-letters", ["dead-letters", "deadLetters"]],
]);

/**
 * The console's own address for a path such as "subscriptions/billing", or undefined if no page shows such a resource. It
 * always begins with a page's fixed name. Resource names are percent-encoded themselves, so the path is not decoded.
 */
export function addressOfResource(path: string, query: URLSearchParams): string | undefined {
  const [first = "", ...rest] = path.replace(/\/$/, "").split("/");
  const [page, collection] = PAGES.get(first) ?? [];
  if (page === undefined) return undefined;
  const params = new URLSearchParams(query);
  if (rest.length === 0) return params.size === 0 ? first : `${first}?${params.toString()}`;
  const id = rest.join("/");
  // A browser leaves characters such as ":" and "/" as they are, and a type's name must have them encoded.
  params.set("name", `${collection}/${first === "event-types" ? percentEncode(id, ENCODED) : id}`);
  return `${first === "tenants" && rest[1] === "subscriptions" ? "subscriptions" : page}?${params.toString()}`;
}
