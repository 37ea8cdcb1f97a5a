import { type LoggerOptions, warnOnce } from "../logger.ts";
import { type TokenResult } from "./caller-token.ts";
import { claimsOf } from "./jwt-claims.ts";

// `cached ??= await fetchToken()` looks like a cache, but every call that starts before the first answer fetches a token too.
// Calls that wait for one promise all get their token in the same turn of the event loop, whereas separate fetches end in
// separate turns.

/** The warning needs this many separate fetches for one user, while as many calls are still waiting. */
const MANY = 20;
const MAX_USERS = 1_000;
const WARNING =
  "the token function seems to fetch one user's token many times at once. publish calls it for each event, so cache the promise of the token rather than its result.";

const { process } = globalThis as unknown as { process: { nextTick(callback: () => void): void } };

/** Returns a listener for the token function's calls, which warns once if overlapping calls each fetch the same user's token. */
export function warnOfRepeatedFetches(options: LoggerOptions): (result: TokenResult) => void {
  const fetchesByUser = new Map<string, number>();
  let waiting = 0;
  let hasCountedThisTurn = false;

  function onSettled(token?: unknown): void {
    if (--waiting === 0 || fetchesByUser.size >= MAX_USERS) fetchesByUser.clear();
    if (waiting < MANY || hasCountedThisTurn || typeof token !== "string") return;
    hasCountedThisTurn = true;
    // This runs after the promise callbacks of this turn, and before the next response.
    process.nextTick(() => (hasCountedThisTurn = false));
    const user = claimsOf(token)?.sub ?? token;
    const fetches = (fetchesByUser.get(user) ?? 0) + 1;
    fetchesByUser.set(user, fetches);
    if (fetches === MANY) warnOnce(options, WARNING);
  }

  return (result) => {
    if (typeof result === "string") return;
    waiting += 1;
    Promise.resolve(result).then(onSettled, () => onSettled());
  };
}
