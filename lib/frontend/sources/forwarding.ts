import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { and } from "#core/filter/text.ts";
import { PROVIDER_NAMES, PROVIDERS } from "#core/signatures/providers.ts";
import { isSigningToken } from "#core/signatures/scheme.ts";
import { inboundOf } from "#core/sources/locations.ts";
import { principalRequiredBy } from "#core/sources/forgery.ts";
import { SOURCE_PREFIX } from "#core/sources/name.ts";
import { type SignatureScheme } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

/** The parts of a CreateSubscriptionRequest with which a handler gets a source's events as its provider sends them. */
export interface Forwarding {
  /** The subscription's signing secret, or "" for a random one. */
  readonly secret: string;
  readonly retry: { readonly retryAllStatuses: boolean };
  readonly webhook: {
    readonly format: WebhookFormat;
    readonly eventHeaders: Record<string, string>;
    readonly headers: Record<string, string>;
    /** "" for Weir's own. */
    readonly userAgent: string;
    readonly extraSignature?: { readonly scheme: SignatureScheme; readonly secret: string };
  };
}

/**
 * Returns the settings that forward the exact body, the provider's headers that the source keeps, and a fresh signature in
 * the provider's scheme. The handler of a token source gets its token in the same header. The subscription's filter must
 * come from {@link restrictToSource}.
 *
 * Throws a TypeError if the secret is empty, or this version does not know the provider.
 *
 * @param handlerSecret the secret or token that the handler checks, or the private key whose public key it has.
 */
export function forwardingOf(source: Source, handlerSecret: string): Forwarding {
  const scheme = source.scheme!;
  const provider = PROVIDER_NAMES[scheme.provider - 1];
  if (provider === undefined)
    throw new TypeError(`This version does not know the provider of ${source.name}. Upgrade it.`);
  if (handlerSecret === "") throw new TypeError("Give the secret that the handler checks.");

  const { headers, userAgent = "" } = inboundOf(provider, source.locations);
  const kept = Object.entries(headers);
  const eventHeaders = Object.fromEntries(kept.map(([header, name]) => [header, `\${ext.${name}}`]));
  const webhook = { format: WebhookFormat.BINARY, eventHeaders, headers: {}, userAgent };
  // A handler answers 400 while it has the wrong secret, and counts on its provider to retry that.
  const base = { secret: "", retry: { retryAllStatuses: true }, webhook };
  // Every webhook has this signature already.
  if (provider === "standard") return { ...base, secret: handlerSecret };
  const { format } = PROVIDERS[provider];
  const { header, value, idHeader, secret } = format;
  if (secret === "token") {
    const token = (scheme.value || value).replace("${signature}", () => handlerSecret);
    // A secret token can have the form of a signing token, so the handler may check either.
    const signingSecret = isSigningToken(format, handlerSecret) ? handlerSecret : "";
    return {
      ...base,
      secret: signingSecret,
      webhook: { ...webhook, headers: { [scheme.header || header]: token } },
    };
  }
  if (idHeader !== undefined) eventHeaders[idHeader] = "${id}";
  return { ...base, webhook: { ...webhook, extraSignature: { scheme, secret: handlerSecret } } };
}

/**
 * Returns a filter for those of a source's events that match `filter`. Any publisher can send an event with the same source
 * and type, but only the source has its principal. The result is invalid if `filter` is.
 *
 * @param sourceName "sources/{id}".
 */
export function restrictToSource(filter: string, sourceName: string): string {
  if (sourceRequiredBy(filter) === sourceName) return filter;
  const condition = `principal = ${printFilter({ kind: "text", text: sourceName })}`;
  return and(condition, filter);
}

/** The name of the source whose events are the only ones that a filter can match, if it has such a condition. */
export function sourceRequiredBy(filter: string): string | undefined {
  const parsed = parseNewOrStoredFilter(filter);
  return (parsed.ok && parsed.value ? conjunctsOf(parsed.value) : [])
    .map(principalRequiredBy)
    .find((principal) => principal?.startsWith(SOURCE_PREFIX));
}
