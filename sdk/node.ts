import { createWeirClient as createFetchClient, type WeirClient } from "./client.ts";
import type { TokenCallListener, TokenFunction } from "./ingest/caller-token.ts";
import { requireSameUser } from "./ingest/jwt-claims.ts";
import { shareMintedTokens } from "./ingest/minted-tokens.ts";
import { nodeFeatures } from "./ingest/sender.ts";
import { createTimerBackup } from "./ingest/timer-backup.ts";
import { warnOfRepeatedFetches } from "./ingest/token-warning.ts";
import { loadOnce } from "./lazy.ts";
import { createNodeTransport } from "./rpc/node-transport.ts";
import { type ClientOptions, defaultTransports } from "./rpc/transport.ts";

// What `@weir/sdk` is under the export condition "node". Its types are those of index.ts, which every other runtime gets.

export * from "./index.ts";

/** Creates the same client as in a browser, except that unary calls take less CPU time, and `ingest.streamEvents` works. */
export const createWeirClient: typeof createFetchClient = (options: ClientOptions): WeirClient => {
  // Invalid options get their error from the client.
  if (Object(options) === options) defaultTransports.set(options, createNodeTransport);
  const weir = createFetchClient(options);
  nodeFeatures.set(options, (getToken) => ({
    backUpTimer: createTimerBackup(),
    onCall: getToken && listenToTokenCalls(getToken, options),
  }));
  // A connection of its own would bypass the user's fetch.
  if (options.fetch !== undefined) return weir;
  const load = loadOnce(async () => (await import("./ingest/event-stream.ts")).createStreamEvents(options));
  return {
    ...weir,
    ingest: {
      ...weir.ingest,
      async *streamEvents(...args) {
        yield* (await load())(...args);
      },
    },
  };
};

function listenToTokenCalls(getToken: TokenFunction, options: ClientOptions): TokenCallListener {
  const [watch, share] = [warnOfRepeatedFetches(options), shareMintedTokens(getToken)];
  return (result) => {
    watch(result);
    const choose = share?.(result);
    return (ownToken, expired) => {
      if (expired !== undefined) requireSameUser(expired, ownToken);
      return choose?.(ownToken) ?? ownToken;
    };
  };
}
