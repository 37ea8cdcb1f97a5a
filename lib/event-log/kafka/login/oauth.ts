import { fetchAndClose, readText } from "#runtime/http.ts";
import { type OAuthLogin } from "#runtime/settings/event-log/kafka-login.ts";

import { publicErrorText } from "../../errors.ts";
import { type Token } from "./token-cache.ts";

const MAX_RESPONSE_BYTES = 256 * 1024;
/** The lifetime to assume if the provider states none. */
const DEFAULT_LIFETIME_S = 60;
/** The syntax of a bearer token (RFC 6750, section 2.1). */
const BEARER_TOKEN = /^[\w.~+/-]+=*$/;

/** Requests an access token with the client credentials grant (RFC 6749, section 4.4). */
export async function requestOAuthToken(login: OAuthLogin, timeoutMs: number): Promise<Token> {
  try {
    return await request(login, timeoutMs);
  } catch (error) {
    // Without a cause, because reports show only the innermost error.
    throw new Error(`Cannot get a token from ${new URL(login.tokenUrl).origin}: ${publicErrorText(error)}`);
  }
}

async function request(
  { tokenUrl, clientId, clientSecret, scope, audience }: OAuthLogin,
  timeoutMs: number,
): Promise<Token> {
  const credentials = `${encodeURIComponent(clientId)}:${encodeURIComponent(clientSecret)}`;
  const response = await fetchAndClose(tokenUrl, {
    method: "POST",
    headers: { accept: "application/json", authorization: `Basic ${btoa(credentials)}` },
    body: new URLSearchParams({
      grant_type: "client_credentials",
      ...(scope !== undefined && { scope }),
      ...(audience !== undefined && { audience }),
    }),
    redirect: "manual",
    signal: AbortSignal.timeout(timeoutMs),
  });
  const { access_token: value, expires_in: expiresIn, error } = await readJson(response);
  if (!response.ok) {
    // Only the error code: a description could repeat the credentials, and /readyz shows this message.
    const code = typeof error === "string" && /^[a-z_]{1,64}$/.test(error) ? ` (${error})` : "";
    throw new Error(`it responded with HTTP ${response.status}${code}`);
  }
  if (typeof value !== "string" || !BEARER_TOKEN.test(value))
    throw new Error("its response has no valid access_token");
  const seconds = Number(expiresIn);
  return { value, lifetimeMs: (seconds > 0 ? seconds : DEFAULT_LIFETIME_S) * 1_000 };
}

/** Returns an empty object for anything but a JSON object. */
async function readJson(response: Response): Promise<Readonly<Record<string, unknown>>> {
  const text = await readText(response, MAX_RESPONSE_BYTES);
  if (text === undefined) throw new Error(`its response is larger than ${MAX_RESPONSE_BYTES} bytes`);
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return {};
  }
}
