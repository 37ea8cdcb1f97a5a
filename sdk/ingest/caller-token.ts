import { Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs } from "../rpc/retry.ts";
import { type Timers } from "../timers.ts";
import { type Entry } from "./pending-events.ts";

const DEFAULT_TIMEOUT_MS = 10_000;
/** Less than the 30 seconds of `publish`, so that an event whose token never arrives has that as its error. */
const MAX_TIMEOUT_MS = 28_000;

/** The option `token` of a client, if it is a function. */
export type TokenFunction = () => string | Promise<string>;

/**
 * Call it with what the token function has just returned for an event, and call its result when the token has arrived, both
 * in the context of the event's caller. That gives the token to send, which may be that of another event of the same caller.
 */
export type ShareToken = (result: ReturnType<TokenFunction>) => (token: string) => string | Promise<string>;

/** By a client's options. Only node.ts adds entries, so that browsers load no code for it. */
export const tokenSharing: WeakMap<object, (getToken: TokenFunction) => ShareToken | undefined> =
  new WeakMap();

/** Options of {@link supplyTokens}. */
export interface TokenSupply {
  readonly getToken: TokenFunction;
  readonly shareToken: ShareToken | undefined;
  readonly timers: Timers;
  /** The client's timeout. After it, a token function that has not answered is called again. */
  readonly timeoutMs: number | undefined;
  /** Numbers the calls that returned a promise. */
  readonly calls: { made: number; lastAnswered: number };
  readonly onToken: (entry: Entry, token: string) => void;
  /** Returns whether to try again. */
  readonly onError: (entry: Entry, error: WeirError) => boolean;
}

/**
 * Gets a token for an event, and another after each call of `entry.renewToken`. Call it in the context of the event's
 * caller. An `await` restores that context, so the token function always runs there, whoever triggers the retry.
 */
export async function supplyTokens(entry: Entry, supply: TokenSupply): Promise<void> {
  const { getToken, shareToken, timers, onToken, onError } = supply;
  for (let failures = 1; ;) {
    try {
      const result = getToken();
      const share = shareToken?.(result);
      const own = (typeof result === "string" ? result : await inTime(result, entry, supply)) ?? "";
      timers.clear(entry.timer);
      const shared = share?.(own) ?? own;
      const token = typeof shared === "string" ? shared : await inTime(shared, entry, supply);
      timers.clear(entry.timer);
      onToken(entry, token!);
      await new Promise<void>((resolve) => (entry.renewToken = resolve));
    } catch (thrown) {
      timers.clear(entry.timer);
      const error = weirErrorOf(ConnectError.from(thrown))!;
      if (!onError(entry, error)) return;
      const waitMs = backoffMs(failures++, error.retryAfterMs);
      await new Promise<void>((resolve) => (entry.timer = timers.set(waitMs, resolve)));
    }
  }
}

/**
 * Waits for a token. Unlike `within`, it leaves the timer with the event, which clears it when it settles. The timeout
 * restarts while the function is still answering earlier calls, because calling it again would only lengthen its queue.
 */
function inTime(token: Promise<string>, entry: Entry, supply: TokenSupply): Promise<string | undefined> {
  const { timers, calls, timeoutMs = DEFAULT_TIMEOUT_MS } = supply;
  const number = ++calls.made;
  return new Promise((resolve, reject) => {
    let hasArrived = false;
    Promise.resolve(token).then((value) => {
      [hasArrived, calls.lastAnswered] = [true, number];
      resolve(value);
    }, reject);

    function startTimer(): void {
      const answeredBefore = calls.lastAnswered;
      entry.timer = timers.set(timeoutMs > 0 ? Math.min(timeoutMs, MAX_TIMEOUT_MS) : MAX_TIMEOUT_MS, () => {
        if (calls.lastAnswered > answeredBefore && calls.lastAnswered < number) startTimer();
        else reject(new ConnectError("the token function timed out", Code.DeadlineExceeded));
      });
    }
    // A cached token arrives first, which saves a timer for each event.
    void Promise.resolve().then(() => hasArrived || startTimer());
  });
}
