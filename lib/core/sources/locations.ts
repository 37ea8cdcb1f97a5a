import { type InboundFormat, type Location } from "../signatures/formats.ts";
import { type ProviderName, PROVIDERS } from "../signatures/providers.ts";

/** The attributes whose place in a request the creator of a source can name. */
export const LOCATED_ATTRIBUTES = ["id", "type", "subject"] as const;

/** In place of the id's location, this says that each request is an event of its own. */
export const NO_ID = "none";

/** The fields of the message AttributeLocations. Each is a {@link Location} or empty, and the id may be {@link NO_ID}. */
export type AttributeLocations = Readonly<Partial<Record<(typeof LOCATED_ATTRIBUTES)[number], string>>>;

/** The header that a location names, or undefined if it is in the body. */
export function headerOf(location: string): string | undefined {
  return location.startsWith("header:") ? location.slice("header:".length) : undefined;
}

/** Whether Weir knows a provider's requests, so that a source need not describe them. */
export function isNamedProvider(provider: ProviderName): boolean {
  return provider !== "custom" && provider !== "token";
}

/** The attributes whose location a source can name. A provider's own id stays, because it identifies redeliveries. */
export function locatableOf(provider: ProviderName): readonly (keyof AttributeLocations)[] {
  if (!isNamedProvider(provider)) return LOCATED_ATTRIBUTES;
  return PROVIDERS[provider].inbound.id.length === 0 ? ["id", "subject"] : ["subject"];
}

/**
 * How a source reads requests: at `locations` first, and then at the provider's. A header that `locations` names is kept,
 * as `providerid`, `providertype` or `providersubject` unless the provider has an extension for it.
 */
export function inboundOf(provider: ProviderName, locations: AttributeLocations = {}): InboundFormat {
  let { inbound } = PROVIDERS[provider];
  const known = Object.keys(inbound.headers).map((name) => name.toLowerCase());
  for (const attribute of LOCATED_ATTRIBUTES) {
    const location = locations[attribute];
    if (!location || location === NO_ID) continue;
    const header = headerOf(location);
    const isNew = header !== undefined && !known.includes(header.toLowerCase());
    const headers = { ...(isNew && { [header]: `provider${attribute}` }), ...inbound.headers };
    inbound = { ...inbound, [attribute]: [location as Location, ...inbound[attribute]], headers };
  }
  return inbound;
}
