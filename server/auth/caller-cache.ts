import { type Caller } from "./auth.ts";

/** Remembers the callers of verified tokens, by the hash of the token. */
export interface CallerCache {
  /** Returns undefined if the token is unknown or was verified too long ago. Does not check `expiresAt`. */
  get(digest: string): Caller | undefined;
  set(digest: string, caller: Caller): void;
  deleteWhere(matches: (caller: Caller) => boolean): void;
}

const MAX_CACHED = 10_000;

/** Creates a cache of a limited size. `ttlMs` uses the monotonic clock, which cannot be set back. */
export function createCallerCache(ttlMs: number): CallerCache {
  const cache = new Map<string, { readonly caller: Caller; readonly since: number }>();
  return {
    get(digest) {
      const known = cache.get(digest);
      return known !== undefined && performance.now() - known.since < ttlMs ? known.caller : undefined;
    },
    set(digest, caller) {
      cache.delete(digest);
      cache.set(digest, { caller, since: performance.now() });
      if (cache.size > MAX_CACHED) cache.delete(cache.keys().next().value!);
    },
    deleteWhere(matches) {
      for (const [digest, { caller }] of cache) if (matches(caller)) cache.delete(digest);
    },
  };
}
