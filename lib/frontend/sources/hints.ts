import { type SignatureFormat } from "#core/signatures/formats.ts";
import { PROVIDER_NAMES, PROVIDERS } from "#core/signatures/providers.ts";
import { formatOf, readScheme, type SchemeMessage, signsUrl } from "#core/signatures/scheme.ts";
import { type AttributeLocations, locatableOf, NO_ID } from "#core/sources/locations.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";

// What the CLI and the console point out about a source.

export { warnOfSecret } from "#core/sources/secret-warning.ts";

/** The counts of a source's accepted requests that are not zero, each with a label and what became of those requests. */
export function notableCounts({
  health,
  scheme,
}: Source): readonly (readonly [label: string, count: bigint, outcome: string])[] {
  if (health === undefined) return [];
  const provider = scheme && PROVIDER_NAMES[scheme.provider - 1];
  const counts = [
    ["Duplicates", health.duplicateCount, "not delivered again"],
    ["Conflicts", health.conflictCount, "with the id of a different event, so set aside as dead letters"],
    [
      "Id not found",
      health.missingIdCount,
      provider && PROVIDERS[provider].inbound.bodiesRepeat
        ? "given a random id, so a redelivery is a second event"
        : "identified by a hash of the body, so equal bodies are one event",
    ],
    ["Type not found", health.missingTypeCount, 'given a type that ends in "unknown"'],
  ] as const;
  return counts.filter(([, count]) => count > 0n);
}

/** The attributes whose location a source with this scheme can name. None if this version does not know its provider. */
export function locatableIn(scheme: SchemeMessage | undefined): readonly (keyof AttributeLocations)[] {
  const provider = scheme && PROVIDER_NAMES[scheme.provider - 1];
  return provider === undefined ? [] : locatableOf(provider);
}

/** Says where a source gets its ids, and what follows from that. Undefined if its provider has ids of its own. */
export function describeIds({ scheme, locations }: Source): string | undefined {
  if (!locatableIn(scheme).includes("id")) return undefined;
  const location = locations?.id ?? "";
  if (location === NO_ID) return `${NO_ID} (each request is an event, also a redelivery)`;
  return location === ""
    ? "a hash of the body (equal bodies are one event)"
    : `${location} (requests with the same value are one event)`;
}

/** Reads a list of headers or query parameters as a user types it, with commas between the names. */
export function splitNames(text: string = ""): string[] {
  return text.split(/[\s,]+/).filter((name) => name !== "");
}

/** The format of a source's scheme. Undefined if this version does not know its provider. */
export function formatIn(scheme: SchemeMessage | undefined): SignatureFormat | undefined {
  return scheme && PROVIDER_NAMES[scheme.provider - 1] && formatOf(readScheme(scheme, () => {}));
}

/** Says what to mind when giving a source's URL to its provider, if anything. */
export function describeReach({ url, scheme }: Source): string | undefined {
  const format = formatIn(scheme);
  const isSigned = format !== undefined && signsUrl(format);
  if (!/^https?:\/\/(localhost|127\.[\d.]+|\[::1\])[:/]/.test(url))
    return isSigned ? "The provider signs this URL, so do not change its host or path." : undefined;
  return isSigned
    ? "A provider cannot reach this host, and it signs the URL. So set WEIR_PUBLIC_URL to a tunnel's or a proxy's address."
    : "A provider cannot reach this host, so put a tunnel's or a proxy's in its place.";
}
