import { DEFAULT_SCOPE_CLAIMS, readScopes, type ScopeClaims } from "#core/scope-claims.ts";

import { createStore, useStore } from "../lib/store.ts";

/** A permission that a token can carry. */
export type Scope =
  | `${"events" | "admin" | "subscriptions" | "tenants"}.${"read" | "write"}`
  | "types.write"
  | "events.erase";

/** The signed-in user. The claims are not verified here: they only decide what the console offers. */
export interface Session {
  readonly token: string;
  readonly subject: string;
  readonly scopes: readonly string[];
  readonly expiresAt: number;
  /** Why the server no longer accepts the token. */
  readonly rejection?: string;
}

const STORAGE_KEY = "weir.token";

let scopeClaims = DEFAULT_SCOPE_CLAIMS;

/** The current session, or undefined if nobody is signed in. */
export const session = createStore<Session | undefined>(undefined);

/** Why the last attempt to sign in failed, if it did. */
export const signInError = createStore<string | undefined>(undefined);

/** Signs in with a JWT and keeps it for this tab. Sets `signInError` if the text is not a JWT. */
export function signIn(text: string): void {
  const next = decode(text.trim().replace(/^Bearer\s+/i, ""));
  if (next === undefined) {
    signInError.set("This is not a valid token. Paste a JWT with the claims sub and exp.");
    return;
  }
  signInError.set(undefined);
  sessionStorage.setItem(STORAGE_KEY, next.token);
  session.set(next);
}

/** Signs in with this tab's stored token, if any. Scopes are read from these claims from now on, as the server does. */
export function resumeSession(claims: ScopeClaims): void {
  scopeClaims = claims;
  session.set(decode(sessionStorage.getItem(STORAGE_KEY) ?? ""));
}

/** Marks the session as rejected by the server, unless its token has been replaced since. */
export function expireSession(token: string, rejection: string): void {
  const current = session.get();
  if (current?.token === token && current.rejection === undefined) session.set({ ...current, rejection });
}

let replacement: Promise<void> | undefined;

/** Resolves with the token, or with its replacement if the server has rejected it. */
export async function acceptedToken(): Promise<string> {
  if (session.get()?.rejection !== undefined) {
    replacement ??= new Promise((resolve) => {
      const unsubscribe = session.subscribe(() => {
        unsubscribe();
        replacement = undefined;
        resolve();
      });
    });
    await replacement;
  }
  return session.get()?.token ?? "";
}

/** Explains why the token does not allow an action. Returns undefined if it does. */
export function useMissingScope(scope: Scope | undefined): string | undefined {
  const scopes = useStore(session)?.scopes ?? [];
  if (scope === undefined || scopes.includes(scope)) return undefined;
  // Except for events, permission to write includes permission to read.
  if (scope !== "events.read" && scopes.includes(scope.replace(".read", ".write"))) return undefined;
  return `Your token does not have the ${scope} scope.`;
}

function decode(token: string): Session | undefined {
  const payload = /^[\w-]+\.([\w-]+)\.[\w-]+$/.exec(token)?.[1] ?? "";
  try {
    const binary = atob(payload.replaceAll("-", "+").replaceAll("_", "/"));
    const json = new TextDecoder().decode(Uint8Array.from(binary, (char) => char.charCodeAt(0)));
    const claims = JSON.parse(json) as Record<string, unknown>;
    const { sub, exp } = claims;
    if (typeof sub !== "string" || typeof exp !== "number") return undefined;
    const scopes = readScopes(claims, scopeClaims);
    return { token, subject: sub, scopes, expiresAt: Math.min(exp * 1000, Date.UTC(9999, 0)) };
  } catch {
    return undefined;
  }
}
