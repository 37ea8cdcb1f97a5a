import { hash } from "node:crypto";
import { createSecureContext, getCACertificates, type SecureContext } from "node:tls";

import { type WebhookDestination } from "#core/subscriptions/subscription.ts";

import { originOf } from "./address-policy.ts";
import { type Exchange, type HttpClient, type HttpRequest, USER_AGENT } from "./http-client.ts";
import { type WebhookCredentials } from "./keyring.ts";
import { withOAuth } from "./oauth.ts";
import { createRedactor } from "./redaction.ts";

/** Sends a request to one webhook's URL, with its credentials and within its timeout. The result hides them. */
export type Requester = (request: Pick<HttpRequest, "method" | "headers" | "body">) => Exchange;

/** As many as the operator can have subscriptions. */
const MAX_KEPT = 5_000;
/** Every edit can add one, with a TLS context of a megabyte or more, so a tenant's older ones make way for its newer. */
export const MAX_KEPT_PER_TENANT = 25;

interface Kept {
  readonly requester: Requester;
  readonly tenant: string | undefined;
}

/** By a hash of their settings, the least recently used first. */
const keptByClient = new WeakMap<HttpClient, Map<string, Kept>>();

/** One owner's webhooks with the same settings get the same requester, so access tokens and TLS connections outlast the caller. */
export function requesterFor(
  client: HttpClient,
  destination: WebhookDestination,
  credentials: WebhookCredentials,
  tenant: string | undefined,
): Requester {
  const { url, timeoutMs, oauth, tls } = destination;
  if (oauth === undefined && tls === undefined) return createRequester(client, destination, credentials);
  const kept = keptByClient.get(client) ?? new Map<string, Kept>();
  keptByClient.set(client, kept);
  const key = hash("sha256", JSON.stringify([tenant, url, timeoutMs, oauth, tls, credentials]));
  const requester = kept.get(key)?.requester ?? createRequester(client, destination, credentials);
  const isNew = !kept.delete(key);
  kept.set(key, { requester, tenant });
  if (isNew && tenant !== undefined) {
    const own = [...kept].filter(([, each]) => each.tenant === tenant);
    if (own.length > MAX_KEPT_PER_TENANT) kept.delete(own[0]![0]);
  }
  if (kept.size > MAX_KEPT) kept.delete(kept.keys().next().value!);
  return requester;
}

function createRequester(
  client: HttpClient,
  destination: WebhookDestination,
  { headers: custom, url: secretUrl, clientSecret, clientKey }: WebhookCredentials,
): Requester {
  const { timeoutMs, oauth, tls } = destination;
  const url = secretUrl ?? destination.url;
  const fixedHeaders = Object.entries({ "user-agent": USER_AGENT, ...custom }).flat();
  const secureContext =
    tls && createSecureContext({ ca: tls.ca, cert: tls.clientCertificate, key: clientKey });
  const send =
    oauth === undefined
      ? client.request.bind(client)
      : withOAuth(client, {
          ...oauth,
          clientSecret: clientSecret!,
          timeoutMs,
          secureContext: originOf(oauth.tokenUrl) === originOf(url) ? secureContext : alsoTrusting(tls?.ca),
        });
  const redact = createRedactor([...Object.values(custom), ...(secretUrl ? pathAndQuery(secretUrl) : [])]);

  return ({ method, headers, body }) => {
    const sending = send({
      method,
      url,
      headers: [...headers, ...fixedHeaders],
      body,
      timeoutMs,
      secureContext,
    });
    return { ...sending, result: sending.result.then(redact) };
  };
}

/** The client certificate is for the webhook's origin only, and a token endpoint elsewhere is often a public one. */
function alsoTrusting(ca: string | undefined): SecureContext | undefined {
  return ca === undefined ? undefined : createSecureContext({ ca: [ca, ...getCACertificates()] });
}

/** The parts of a URL that its origin does not show. */
function pathAndQuery(url: string): string[] {
  const { pathname, search } = new URL(url);
  return [pathname.slice(1).replace(/\/$/, ""), search.slice(1)];
}
