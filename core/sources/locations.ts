import { type InboundFormat, type Location } from "../signatures/formats.ts";
import { type ProviderName, PROVIDERS } from "../signatures/providers.ts";

/** The attributes whose place in a request the creator of a custom or token source names. */
export const LOCATED_ATTRIBUTES = ["id", "type", "subject"] as const;

/** In place of the id's location, this says that each request is an event of its own. */
export const NO_ID = "none";

/** The fields of the message AttributeLocations. Each is a {@link Location} or empty, and the id may be {@link NO_ID}. */
export type AttributeLocations = Readonly<Partial<Record<(typeof LOCATED_ATTRIBUTES)[number], string>>>;

/** The header that a location names, or undefined if it is in the body. */
export function headerOf(location: string): string | undefined {
  return location.startsWith("header:") ? location.slice("header:".length) : undefined;
}

/** How a source reads requests. A header that `locations` names is kept, as `providerid`, `providertype` or `providersubject`. */
export function inboundOf(provider: ProviderName, locations: AttributeLocations = {}): InboundFormat {
  let { inbound } = PROVIDERS[provider];
  for (const attribute of LOCATED_ATTRIBUTES) {
    const location = locations[attribute];
    if (!location || location === NO_ID) continue;
    const header = headerOf(location);
    const headers = { ...(header && { [header]: `provider${attribute}` }), ...inbound.headers };
    inbound = { ...inbound, [attribute]: [location as Location], headers };
  }
  return inbound;
}
