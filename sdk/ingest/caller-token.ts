import { Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs } from "../rpc/retry.ts";
import { type Timers } from "../timers.ts";
import { type Entry } from "./pending-events.ts";

// One client can publish for many users, and only its token function knows whose event this is. So `weir.publish` calls the
// function for each event, and again if that token expires, always in the async context of the code that published the event.

const DEFAULT_TIMEOUT_MS = 10_000;
/** Less than the 30 seconds of `publish`, so that an event whose token never arrives fails with that error. */
const MAX_TIMEOUT_MS = 28_000;

/** The option `token` of a client, if it is a function. */
export type TokenFunction = () => string | Promise<string>;

/** What a token function returns. */
export type TokenResult = ReturnType<TokenFunction>;

/**
 * Given an event's own token, returns the token to send: either that one, or an equivalent token of the same user. `expired` is the
 * token that it replaces, if there is one. It throws if the event must not be sent.
 */
export type ChooseToken = (ownToken: string, expired?: string) => TokenResult;

/**
 * Is told of each call of the token function as soon as the call returns, and says how to choose that event's token once it
 * has arrived. Both steps run in the async context of the event's caller.
 */
export type TokenCallListener = (result: TokenResult) => ChooseToken;

/** Options of {@link createTokenSupplier}. */
export interface TokenSupplierOptions {
  readonly getToken: TokenFunction;
  readonly onCall: TokenCallListener | undefined;
  readonly timers: Timers;
  /** The client's timeout. If the token function has not answered by then, the call counts as failed. */
  readonly timeoutMs: number | undefined;
  readonly onToken: (entry: Entry, token: string) => void;
  /** Returns whether to call the token function again. */
  readonly onError: (entry: Entry, error: WeirError) => boolean;
}

/**
 * Returns a function that gets a token for an event, and another token after each call of `entry.renewToken`. Call that function
 * in the async context of the event's caller.
 */
export function createTokenSupplier(options: TokenSupplierOptions): (entry: Entry) => Promise<void> {
  const { getToken, onCall, timers, timeoutMs = DEFAULT_TIMEOUT_MS, onToken, onError } = options;
  const limitMs = timeoutMs > 0 ? Math.min(timeoutMs, MAX_TIMEOUT_MS) : MAX_TIMEOUT_MS;
  // Waits are numbered, so that a wait can tell whether earlier waits are still ending.
  let [lastStarted, lastEnded] = [0, 0];

  /** Waits for a token, up to the time limit. The event holds the timer, so that the timer is cleared if the event is given up. */
  function waitFor(token: Promise<string>, entry: Entry): Promise<string | undefined> {
    const number = ++lastStarted;
    return new Promise((resolve, reject) => {
      let hasArrived = false;
      Promise.resolve(token).then((value) => {
        [hasArrived, lastEnded] = [true, number];
        resolve(value);
      }, reject);

      function startTimer(): void {
        const endedBefore = lastEnded;
        entry.timer = timers.set(limitMs, () => {
          // The function may answer one call at a time. Calling it again would then only lengthen its queue.
          const isAnsweringEarlierCalls = lastEnded > endedBefore && lastEnded < number;
          if (isAnsweringEarlierCalls) startTimer();
          else reject(new ConnectError("the token function timed out", Code.DeadlineExceeded));
        });
      }
      // A cached token arrives before this runs, which saves a timer for each event.
      void Promise.resolve().then(() => hasArrived || startTimer());
    });
  }

  return async (entry) => {
    let token: string | undefined;
    for (let failures = 1; ;) {
      try {
        const result = getToken();
        const chooseToken = onCall?.(result);
        const ownToken = (typeof result === "string" ? result : await waitFor(result, entry)) ?? "";
        timers.clear(entry.timer);
        const chosen = chooseToken?.(ownToken, token) ?? ownToken;
        token = typeof chosen === "string" ? chosen : await waitFor(chosen, entry);
        timers.clear(entry.timer);
        onToken(entry, token!);
        // An `await` restores the async context, so the next call is also the caller's, whichever code starts the retry.
        await new Promise<void>((resolve) => (entry.renewToken = resolve));
      } catch (thrown) {
        timers.clear(entry.timer);
        const error = weirErrorOf(ConnectError.from(thrown))!;
        if (!onError(entry, error)) return;
        const waitMs = backoffMs(failures++, error.retryAfterMs);
        await new Promise<void>((resolve) => (entry.timer = timers.set(waitMs, resolve)));
      }
    }
  };
}
