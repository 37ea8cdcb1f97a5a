import { type SecureContext } from "node:tls";

import { type WebhookOAuth } from "#core/subscriptions/subscription.ts";

import {
  type Exchange,
  type HttpClient,
  type HttpRequest,
  type HttpResult,
  timeoutError,
} from "../http-client.ts";
import { createRedactor } from "../redaction.ts";

// The client credentials grant of OAuth 2.0: RFC 6749, section 4.4.

export interface OAuthOptions extends WebhookOAuth {
  readonly clientSecret: string;
  /** For the token endpoint. */
  readonly secureContext: SecureContext | undefined;
  readonly timeoutMs: number;
  readonly userAgent: string;
}

interface Token {
  readonly value: string;
  /** When to stop using it, in milliseconds since 1970. */
  readonly renewAt: number;
  /** Hides the token in a response. */
  readonly redact: (response: HttpResult) => HttpResult;
}

/** A token, or why there is none. */
type Granted = Token | { readonly error: string; readonly localFault?: string | undefined };

const MAX_TOKEN_RESPONSE_BYTES = 65_536;
const MAX_RENEWAL_MARGIN_MS = 60_000;

/**
 * Returns a function that sends a request with an access token. All requests share one token. After a 401, a request is
 * sent once more with a new one. Its timeout covers all of this.
 */
export function withOAuth(client: HttpClient, options: OAuthOptions): (request: HttpRequest) => Exchange {
  let cached: Token | undefined;
  let pending: Promise<Granted> | undefined;

  async function renew(): Promise<Granted> {
    const granted = await requestToken(client, options);
    cached = "error" in granted ? undefined : granted;
    pending = undefined;
    return granted;
  }

  function tokenOtherThan(rejected: Token | undefined): Granted | Promise<Granted> {
    if (pending !== undefined) return pending;
    if (cached !== undefined && cached !== rejected && Date.now() < cached.renewAt) return cached;
    pending = renew();
    return pending;
  }

  return (request) => {
    const { promise: result, resolve } = Promise.withResolvers<HttpResult>();
    let sending: Exchange | undefined;
    let isAborted = false;

    function abort(error: string): void {
      isAborted = true;
      if (sending === undefined) resolve({ error });
      else sending.abort(error);
    }

    async function send(rejected?: Token): Promise<void> {
      const token = await tokenOtherThan(rejected);
      if (isAborted) return;
      if ("error" in token)
        return resolve({ ...token, error: `No OAuth token was obtained. ${token.error}` });
      const headers = [...request.headers, "authorization", `Bearer ${token.value}`];
      sending = client.request({ ...request, headers });
      const response = await sending.result;
      sending = undefined;
      if (response.status !== 401 || rejected !== undefined || isAborted)
        return resolve(token.redact(response));
      return send(token);
    }

    const timer = setTimeout(() => {
      const waitingFor = sending === undefined ? "No OAuth token was obtained. " : "";
      abort(waitingFor + timeoutError(request.timeoutMs));
    }, request.timeoutMs);
    void send();
    return { result: result.finally(() => clearTimeout(timer)), abort };
  };
}

async function requestToken(client: HttpClient, options: OAuthOptions): Promise<Granted> {
  const {
    tokenUrl: url,
    clientId,
    clientSecret,
    scope,
    audience,
    resource,
    secureContext,
    timeoutMs,
  } = options;
  const post = (
    headers: readonly string[],
    fields: Readonly<Record<string, string>>,
  ): Promise<HttpResult> => {
    const form = new URLSearchParams({
      grant_type: "client_credentials",
      ...(scope && { scope }),
      ...(audience && { audience }),
      ...(resource && { resource }),
      ...fields,
    });
    return client.request({
      method: "POST",
      url,
      headers: ["user-agent", options.userAgent, ...FORM_HEADERS, ...headers],
      body: Buffer.from(form.toString()),
      timeoutMs,
      secureContext,
      previewBytes: MAX_TOKEN_RESPONSE_BYTES,
    }).result;
  };
  const askedAt = Date.now();
  const basic = btoa(`${encodeURIComponent(clientId)}:${encodeURIComponent(clientSecret)}`);
  const first = await post(["authorization", `Basic ${basic}`], {});
  if (first.status !== 400 && first.status !== 401) return readToken(first, askedAt);
  // The RFC requires servers to accept Basic, but some read the credentials only from the form.
  const second = await post([], { client_id: clientId, client_secret: clientSecret });
  return readToken(mayLackCredentials(second) && !mayLackCredentials(first) ? first : second, askedAt);
}

/** Whether a server may have refused a request only because it looks for the credentials in another place. */
function mayLackCredentials({ status = 0, preview = "" }: HttpResult): boolean {
  const code = parseObject(preview)["error"] ?? "invalid_client";
  return status >= 400 && (code === "invalid_client" || code === "invalid_request");
}

const FORM_HEADERS = Object.entries({
  "content-type": "application/x-www-form-urlencoded",
  accept: "application/json",
}).flat();

const ERROR_CODE =
  /^((invalid|unauthorized|unsupported)_[a-z_]{1,20}|access_denied|server_error|temporarily_unavailable)$/;
const ACCESS_HINT = " Check the OAuth audience or resource, and that the client may use it.";

/** Of the response, an error repeats only the error code, because the rest could echo the client secret. */
function readToken({ status, preview, error, localFault }: HttpResult, askedAt: number): Granted {
  if (error !== undefined) return { error: `The request to the token URL failed: ${error}`, localFault };
  const { access_token: value, expires_in: seconds, error: code } = parseObject(preview!);
  if (status! >= 300) {
    const detail = typeof code === "string" && ERROR_CODE.test(code);
    const hint = code === "access_denied" || code === "invalid_target" ? ACCESS_HINT : "";
    return { error: `The token URL returned ${status}${detail ? ` (${code})` : ""}.${hint}` };
  }
  if (typeof value !== "string" || !/^[!-~]+$/.test(value))
    return { error: "The token URL did not return JSON with an access_token." };
  // Some servers send the number as a string. Without one, the token is used until the endpoint rejects it.
  const lifeMs = Number(seconds) > 0 ? Number(seconds) * 1_000 : Infinity;
  const renewAt = askedAt + lifeMs - Math.min(lifeMs / 2, MAX_RENEWAL_MARGIN_MS);
  return { value, renewAt, redact: createRedactor([value]) };
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(text)) as Record<string, unknown>;
  } catch {
    return {};
  }
}
