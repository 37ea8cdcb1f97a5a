import { setImmediate, setTimeout as sleep } from "node:timers/promises";

/** A turn is short on a quiet event loop, where each step of a delivery would wait for one. */
const MIN_TURN_MS = 1;
/** On a busy one it grows to this share of the time that others took, or a search would hardly advance. */
const SHARE = 1 / 4;
const MAX_TURN_MS = 10;
/** A longer pause shows that other work has run. */
const EMPTY_PAUSE_MS = 0.15;
/** About the time in which an idle server answers a publish. */
const GIVE_WAY_MS = 2;

/**
 * Visits each item, and yields to the event loop every few milliseconds.
 *
 * @param signal Ends it by throwing the abort reason.
 * @param givesWay Whether to pause longer after other work has run, so that a request's next steps do not each wait for a turn.
 */
export async function forEachInTurns<T>(
  items: Iterable<T>,
  signal: AbortSignal | undefined,
  visit: (item: T) => void,
  { givesWay = false }: { readonly givesWay?: boolean } = {},
): Promise<void> {
  let until = performance.now() + MIN_TURN_MS;
  for (const item of items) {
    visit(item);
    const pausedAt = performance.now();
    if (pausedAt < until) continue;
    await setImmediate();
    if (givesWay && performance.now() - pausedAt > EMPTY_PAUSE_MS) await sleep(GIVE_WAY_MS);
    signal?.throwIfAborted();
    const now = performance.now();
    until = now + Math.min(MAX_TURN_MS, Math.max(MIN_TURN_MS, (now - pausedAt) * SHARE));
  }
}
