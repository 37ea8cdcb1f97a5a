import { includesScope, type Scope } from "#core/scope-claims.ts";

import { createStore, useStore } from "../lib/store.ts";

export { type Scope };

/** The signed-in user. The claims are not verified here: they only decide what the console offers. */
export interface Session {
  readonly token: string;
  readonly subject: string;
  /** What people call the user, if the token says so. */
  readonly name?: string | undefined;
  readonly scopes: readonly string[];
  /** In epoch milliseconds. Infinity if the token does not expire. */
  readonly expiresAt: number;
  /** Why the server no longer accepts the token. */
  readonly rejection?: string;
}

/** The current session, or undefined if nobody is signed in. */
export const session = createStore<Session | undefined>(undefined);

/** Why the last attempt to sign in failed, if it did. */
export const signInError = createStore<string | undefined>(undefined);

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
  if (scope === undefined || includesScope(new Set(scopes), scope)) return undefined;
  return `Your token does not have the ${scope} scope.`;
}
