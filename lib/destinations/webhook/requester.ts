import { createSecureContext, type SecureContext } from "node:tls";

import { originOf } from "../address-policy.ts";
import { type Outbound } from "../driver.ts";
import { type Exchange, type HttpClient, type HttpRequest, USER_AGENT } from "../http-client.ts";
import { createRedactor, pathAndQuery } from "../redaction.ts";
import { completeDiscordUrl } from "./discord.ts";
import { withOAuth } from "./oauth.ts";
import { type PlainWebhook } from "./secrets.ts";

/** Sends a request to one webhook's URL, with its credentials and within its timeout. The result hides them. */
export type Requester = (request: Pick<HttpRequest, "method" | "headers" | "body" | "query">) => Exchange;

/** One owner's webhooks with the same settings get the same requester, if it keeps an access token or a TLS context. */
export function requesterFor(webhook: PlainWebhook, { client, cache, tenant }: Outbound): Requester {
  const { kind, url, timeoutMs, oauth, tls, userAgent } = webhook.destination;
  const create = (): Requester => createRequester(client, webhook);
  if (oauth === undefined && tls === undefined) return create();
  return cache(tenant, [kind, url, timeoutMs, oauth, tls, userAgent, webhook.secrets], create);
}

/** The URL of a webhook's requests, and the headers that all of them have, by lower-case name. */
export function targetOf({ destination, secrets }: PlainWebhook): {
  readonly url: string;
  readonly fixedHeaders: ReadonlyMap<string, string>;
} {
  return {
    url: new URL(completeDiscordUrl(secrets.url ?? destination.url)).href,
    fixedHeaders: new Map(
      Object.entries({ "user-agent": destination.userAgent ?? USER_AGENT, ...secrets.headers }),
    ),
  };
}

function createRequester(client: HttpClient, webhook: PlainWebhook): Requester {
  const { destination, secrets } = webhook;
  const { timeoutMs, oauth, tls, userAgent = USER_AGENT } = destination;
  const { headers: custom, url = destination.url, clientSecret, clientKey } = secrets;
  const fixedHeaders = [...targetOf(webhook).fixedHeaders].flat();
  const secureContext =
    tls && createSecureContext({ ca: tls.ca, cert: tls.clientCertificate, key: clientKey });
  const send =
    oauth === undefined
      ? client.request.bind(client)
      : withOAuth(client, {
          ...oauth,
          clientSecret: clientSecret!,
          timeoutMs,
          userAgent,
          secureContext: originOf(oauth.tokenUrl) === originOf(url) ? secureContext : alsoTrusting(tls?.ca),
        });
  const redact = createRedactor([...Object.values(custom), ...pathAndQuery(url)]);
  const target = completeDiscordUrl(url);

  return ({ method, headers, body, query }) => {
    const sending = send({
      method,
      url: target,
      query,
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
  if (ca === undefined) return undefined;
  // The option `ca` replaces the usual authorities, and parsing them all again takes 30 times as long as this.
  const secureContext = createSecureContext();
  (secureContext.context as { addCACert(pem: string): void }).addCACert(ca);
  return secureContext;
}
