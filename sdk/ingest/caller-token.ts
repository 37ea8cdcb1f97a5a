import { Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs } from "../rpc/retry.ts";
import { type Timers } from "../timers.ts";
import { type Entry } from "./pending-events.ts";

/** After this, a token function that has not answered is called again. */
const TOKEN_TIMEOUT_MS = 10_000;

/** Options of {@link supplyTokens}. */
export interface TokenSupply {
  readonly getToken: () => string | Promise<string>;
  readonly timers: Timers;
  readonly onToken: (entry: Entry, token: string) => void;
  /** Returns whether to try again. */
  readonly onError: (entry: Entry, error: WeirError) => boolean;
}

/**
 * Gets a token for an event, and another after each call of `entry.renewToken`. Call it in the context of the event's
 * caller. An `await` restores that context, so the token function always runs there, whoever triggers the retry.
 */
export async function supplyTokens(entry: Entry, supply: TokenSupply): Promise<void> {
  const { getToken, timers, onToken, onError } = supply;
  for (let failures = 1; ;) {
    try {
      const result = getToken();
      const token = typeof result === "string" ? result : await inTime(result, entry, timers);
      timers.clear(entry.timer);
      onToken(entry, token ?? "");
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

/** Unlike `within`, it leaves the timer with the event, which clears it when it settles. */
function inTime(token: Promise<string>, entry: Entry, timers: Timers): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    let hasArrived = false;
    Promise.resolve(token).then((value) => ((hasArrived = true), resolve(value)), reject);
    // A cached token arrives first, which saves a timer for each event.
    void Promise.resolve().then(() => {
      if (hasArrived) return;
      entry.timer = timers.set(TOKEN_TIMEOUT_MS, () =>
        reject(new ConnectError("the token function timed out", Code.DeadlineExceeded)),
      );
    });
  });
}
