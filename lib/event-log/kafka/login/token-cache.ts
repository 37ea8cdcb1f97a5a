import { within } from "../../waiting.ts";

/** An access token, and how long it is valid from now, in milliseconds. */
export interface Token {
  readonly value: string;
  readonly lifetimeMs: number;
}

/** The pause after a failed request, so that reconnecting clients do not flood the identity provider. */
const RETRY_MS = 1_000;
/** How long a connection waits for a new token while the old one is still valid. */
const REFRESH_WAIT_MS = 1_000;

/**
 * Returns a function that yields a valid token. Concurrent calls share one request. A token is replaced after half its
 * lifetime, which is before any connection that used it logs in again, and serves until it expires if that fails or is slow.
 */
export function createTokenCache(request: () => Promise<Token>): () => Promise<string> {
  let current: { readonly value: string; readonly expiresAt: number } | undefined;
  let latest: Promise<string> | undefined;
  let nextRequestAt = 0;

  async function refresh(): Promise<string> {
    try {
      const { value, lifetimeMs } = await request();
      current = { value, expiresAt: Date.now() + lifetimeMs };
      nextRequestAt = Date.now() + lifetimeMs / 2;
      return value;
    } catch (error) {
      nextRequestAt = Date.now() + RETRY_MS;
      throw error;
    }
  }

  return async () => {
    if (latest === undefined || Date.now() >= nextRequestAt) {
      nextRequestAt = Infinity;
      latest = refresh();
    }
    const old = current;
    if (old === undefined || Date.now() >= old.expiresAt) return latest;
    return within(REFRESH_WAIT_MS, "Refreshing the token", latest).catch(() => old.value);
  };
}
