import { type FoundToken } from "#postgres/tenants/tokens.ts";
import { type Logger } from "#runtime/log.ts";
import { createSharedQuery } from "../auth/shared-query.ts";

/**
 * Finds the token with a hash, given in hex, in a statement that starts after this call.
 *
 * @throws ConnectError UNAVAILABLE if it cannot.
 */
export type LookUpToken = (digest: string) => Promise<FoundToken | undefined>;

const PAUSE_MS = 10;

/** Looks tokens up in batches. */
export function createTokenLookup(
  find: (hashes: readonly Uint8Array[]) => Promise<readonly FoundToken[]>,
  log: Logger,
): LookUpToken {
  const query = createSharedQuery({
    async run(digests: readonly string[]) {
      const found = await find(digests.map((digest) => Buffer.from(digest, "hex")));
      return new Map(found.map((each) => [Buffer.from(each.token.hash).toString("hex"), each]));
    },
    pauseMs: PAUSE_MS,
    onFailure: (error) => log.warn("Cannot check tenant tokens", { error }),
  });
  return async (digest) => (await query(digest)).get(digest);
}
