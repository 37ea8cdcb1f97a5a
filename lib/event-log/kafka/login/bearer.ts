import { type IamLogin, type OAuthLogin } from "#runtime/settings/event-log/kafka-login.ts";

import { within } from "../../waiting.ts";
import { requestOAuthToken } from "./oauth.ts";
import { createTokenCache, type Token } from "./token-cache.ts";

/** A login that uses SASL/OAUTHBEARER (RFC 7628). */
export type BearerLogin = OAuthLogin | IamLogin;

/** One cache per login, which all connections of the process share. */
const caches = new WeakMap<BearerLogin, () => Promise<string>>();

/** Returns a token that is valid now. Rejects within `timeoutMs`, with a message that holds no secret. */
export function bearerToken(login: BearerLogin, timeoutMs: number): Promise<string> {
  const cache = caches.getOrInsertComputed(login, () =>
    createTokenCache(() =>
      login.mechanism === "oauthbearer"
        ? requestOAuthToken(login, timeoutMs)
        : signIamToken(login, timeoutMs),
    ),
  );
  return cache();
}

/** The SASL extensions to send with the token. */
export function extensionsOf(login: BearerLogin): Readonly<Record<string, string>> {
  return login.mechanism === "oauthbearer" ? login.extensions : {};
}

/**
 * Returns an error if the broker's reply to a token is a rejection. A rejection is a JSON object with a status inside a
 * successful response (RFC 7628, section 3.2.2), which both libraries take for a completed login.
 */
export function rejectionOf(reply: Buffer): Error | undefined {
  const status = /"status"\s*:\s*"([\w .-]{1,100})"/.exec(reply.toString())?.[1];
  return status === undefined
    ? undefined
    : new Error(`Authentication failed: the broker rejected the token (${status})`);
}

/** Signs locally, with credentials from the AWS SDK's default chain. The SDK is large, so it is loaded only here. */
async function signIamToken({ region }: IamLogin, timeoutMs: number): Promise<Token> {
  const { generateAuthToken } = await import("aws-msk-iam-sasl-signer-js");
  const { token, expiryTime } = await within(
    timeoutMs,
    "Loading AWS credentials",
    generateAuthToken({ region }),
  );
  return { value: token, lifetimeMs: expiryTime - Date.now() };
}
