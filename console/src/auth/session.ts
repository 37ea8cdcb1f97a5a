import { includesScope, patternsOf, type Scope } from "#core/scope-claims.ts";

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
  /** The server rejected the token only because its time had run out. */
  readonly hasRunOut?: boolean;
}

/** The current session, or undefined if nobody is signed in. */
export const session = createStore<Session | undefined>(undefined);

/** Why the last attempt to sign in failed, if it did. */
export const signInError = createStore<string | undefined>(undefined);

/** Marks the session as rejected by the server, unless its token has been replaced since. */
export function expireSession(token: string, rejection: string, hasRunOut = false): void {
  const current = session.get();
  if (current?.token === token && current.rejection === undefined)
    session.set({ ...current, rejection, hasRunOut });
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

/** Explains why the token does not allow an action. Returns undefined if it does. With `orNarrow`, a narrow form of the scope is enough. */
export function useMissingScope(scope: Scope | undefined, { orNarrow = false } = {}): string | undefined {
  const scopes = new Set(useStore(session)?.scopes);
  if (scope === undefined || includesScope(scopes, scope)) return undefined;
  if (!patternsOf(scopes, scope)?.length) return `Your token does not have the ${scope} scope.`;
  return orNarrow ? undefined : `Your token does not have the full ${scope} scope.`;
}

/** The patterns of the event types that the token may read. Undefined if it may read all. */
export function useReadableTypes(): readonly string[] | undefined {
  return patternsOf(new Set(useStore(session)?.scopes), "events.read");
}
