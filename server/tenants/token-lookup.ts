import { setTimeout as sleep } from "node:timers/promises";
import { Code, type ConnectError } from "@connectrpc/connect";
import { type Reason } from "#core/reason.ts";
import { type FoundToken } from "#postgres/tenants/tokens.ts";
import { type Logger } from "#runtime/log.ts";
import { toConnectError } from "../rpc/errors.ts";

/**
 * Finds the token with a hash, given in hex, in a statement that starts after this call.
 *
 * @throws ConnectError UNAVAILABLE if it cannot.
 */
export type LookUpToken = (digest: string) => Promise<FoundToken | undefined>;

/** The most requests that may wait for the next statement. */
export const MAX_WAITING = 1_000;
const PAUSE_MS = 10;

interface Waiter extends PromiseWithResolvers<FoundToken | undefined> {
  readonly digest: string;
}

/**
 * Looks tokens up in batches, one statement at a time with a pause after each. Anybody can send made-up tokens, and
 * however many they send, the database gets no more than that.
 */
export function createTokenLookup(
  find: (hashes: readonly Uint8Array[]) => Promise<readonly FoundToken[]>,
  log: Logger,
): LookUpToken {
  const waiting: Waiter[] = [];
  let isRunning = false;
  let isFailing = false;

  async function run(): Promise<void> {
    isRunning = true;
    while (waiting.length > 0) {
      const batch = waiting.splice(0);
      try {
        const found = await find(batch.map(({ digest }) => Buffer.from(digest, "hex")));
        const byDigest = new Map(found.map((each) => [Buffer.from(each.token.hash).toString("hex"), each]));
        for (const { digest, resolve } of batch) resolve(byDigest.get(digest));
        isFailing = false;
      } catch (error) {
        if (!isFailing) log.warn("Cannot check tenant tokens", { error });
        isFailing = true;
        for (const { reject } of batch)
          reject(unavailable("DATABASE_UNAVAILABLE", "The token cannot be checked now."));
      }
      await sleep(PAUSE_MS);
    }
    isRunning = false;
  }

  return async (digest) => {
    if (waiting.length >= MAX_WAITING)
      throw unavailable("TOKEN_CAPACITY", "Too many tokens are waiting to be checked.");
    const waiter = { digest, ...Promise.withResolvers<FoundToken | undefined>() };
    waiting.push(waiter);
    if (!isRunning) void run();
    return await waiter.promise;
  };
}

function unavailable(reason: Reason, problem: string): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason,
    message: `${problem} Retry later.`,
    retryAfterMs: 1_000,
  });
}
