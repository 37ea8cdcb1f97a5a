import { setImmediate } from "node:timers/promises";

import { giveWay } from "./priority.ts";

/** A turn is short on a quiet event loop, where each step of a delivery would wait for one. */
const MIN_TURN_MS = 1;
/** On a busy one it grows to this share of the time that others took, or a search would hardly advance. */
const SHARE = 1 / 4;
const MAX_TURN_MS = 10;

/**
 * Visits each item, and yields to the event loop every few milliseconds.
 *
 * @param signal Ends it by throwing the abort reason.
 * @param givesWay Whether each turn first waits for the appends that are in flight.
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
    if (givesWay) await giveWay();
    signal?.throwIfAborted();
    const now = performance.now();
    until = now + Math.min(MAX_TURN_MS, Math.max(MIN_TURN_MS, (now - pausedAt) * SHARE));
  }
}
