import { type FoundToken } from "#postgres/tenants/tokens.ts";
import { type FoundViewerKey } from "#postgres/tenants/viewer-keys.ts";
import { type Logger } from "#runtime/log.ts";
import { RECHECK_MS } from "../auth/call-watch.ts";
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
      return new Map(found.map((each) => [each.token.hash.toHex(), each]));
    },
    pauseMs: PAUSE_MS,
    onFailure: (error) => log.warn("Cannot check tenant tokens", { error }),
  });
  return async (digest) => (await query(digest)).get(digest);
}

/** The keys of viewer tokens, as they were at most {@link RECHECK_MS} ago. */
export interface ViewerKeys {
  /** @throws ConnectError UNAVAILABLE if it cannot tell. */
  find(id: string): Promise<FoundViewerKey | undefined>;
  /** Makes later calls read the database again. */
  forget(): void;
}

/** Looks keys up in batches. All the viewers of a key share one look-up, so they do not fill the queue. */
export function createViewerKeys(
  find: (ids: readonly string[]) => Promise<readonly FoundViewerKey[]>,
  log: Logger,
): ViewerKeys {
  const query = createSharedQuery({
    run: async (ids: readonly string[]) => new Map((await find(ids)).map((each) => [each.key.id, each])),
    pauseMs: PAUSE_MS,
    onFailure: (error) => log.warn("Cannot check viewer tokens", { error }),
  });
  const lookups = new Map<string, Promise<FoundViewerKey | undefined>>();

  function start(id: string): Promise<FoundViewerKey | undefined> {
    const lookup = query(id).then((keys) => keys.get(id));
    const drop = (): void => void lookups.delete(id);
    lookups.set(id, lookup);
    // Only working keys are kept, because anybody can make up an id.
    void lookup.then(
      (found) => (found?.isHeld === false ? setTimeout(drop, RECHECK_MS).unref() : drop()),
      drop,
    );
    return lookup;
  }

  return { find: (id) => lookups.get(id) ?? start(id), forget: () => lookups.clear() };
}
