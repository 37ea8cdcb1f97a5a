import { base64Decode } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";

import { DEFAULT_SCOPE_CLAIMS, readScopes, type ScopeClaims } from "#core/scope-claims.ts";
import { messageOf } from "../api/errors.ts";
import { type Session, session, signInError } from "./session.ts";

/** In sessionStorage for this tab, or in localStorage if the user asked to be remembered. */
const STORAGE_KEY = "weir.token";

let scopeClaims = DEFAULT_SCOPE_CLAIMS;

/** Signs in with an API key or a JWT, and keeps it for this tab or this device. Sets `signInError` if it cannot. */
export async function signIn(text: string, { remember = false } = {}): Promise<void> {
  const token = text.trim().replace(/^Bearer\s+/i, "");
  const next = await describe(token);
  if (next === undefined) return;
  sessionStorage.removeItem(STORAGE_KEY);
  (remember ? localStorage : sessionStorage).setItem(STORAGE_KEY, token);
  session.set(next);
}

/** Signs in with the stored token, if any. A JWT's scopes are read from these claims from now on, as the server does. */
export async function resumeSession(claims: ScopeClaims): Promise<void> {
  scopeClaims = claims;
  session.subscribe(() => {
    const current = session.get();
    if (current?.rejection !== undefined && localStorage.getItem(STORAGE_KEY) === current.token)
      forgetDevice();
  });
  const token = sessionStorage.getItem(STORAGE_KEY) ?? localStorage.getItem(STORAGE_KEY);
  if (token !== null) session.set(await describe(token));
}

/** Forgets the token that is remembered on this device. */
export function forgetDevice(): void {
  localStorage.removeItem(STORAGE_KEY);
}

/** Finds out whose a token is, or sets `signInError`. A stored key is forgotten only if the server rejects it. */
async function describe(token: string): Promise<Session | undefined> {
  try {
    // WEIR_ADMIN_KEY has no prefix.
    const mayBeKey = /^(weir_ak_\w+|[!-~]{32,})$/.test(token);
    const found =
      decodeJwt(token) ?? (mayBeKey ? await (await import("./api-key.ts")).describeKey(token) : undefined);
    signInError.set(
      found
        ? undefined
        : "This is not a valid token. Paste an API key, or a JWT with the claims sub and exp.",
    );
    return found;
  } catch (error) {
    signInError.set(`Sign-in failed: ${messageOf(error)}`);
    if (ConnectError.from(error).code === Code.Unauthenticated)
      for (const area of [sessionStorage, localStorage])
        if (area.getItem(STORAGE_KEY) === token) area.removeItem(STORAGE_KEY);
    return undefined;
  }
}

function decodeJwt(token: string): Session | undefined {
  const payload = /^[\w-]+\.([\w-]+)\.[\w-]+$/.exec(token)?.[1] ?? "";
  try {
    const json = new TextDecoder().decode(base64Decode(payload));
    const claims = JSON.parse(json) as Record<string, unknown>;
    const { sub, exp } = claims;
    if (typeof sub !== "string" || typeof exp !== "number") return undefined;
    const scopes = readScopes(claims, scopeClaims);
    const name = [claims["name"], claims["preferred_username"], claims["email"]].find(
      (claim): claim is string => typeof claim === "string" && claim.trim() !== "",
    );
    return { token, subject: sub, name, scopes, expiresAt: Math.min(exp * 1000, Date.UTC(9999, 0)) };
  } catch {
    return undefined;
  }
}
