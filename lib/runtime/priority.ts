import { setTimeout as sleep } from "node:timers/promises";

// Appends to the event log go before long reads. An append takes several turns of the event loop, and would otherwise wait
// for a step of the read in each.

/** The longest wait before one step, so that a read still advances while appends follow each other. */
const MAX_WAIT_MS = 4;

let appends = 0;

/** Makes {@link giveWay} wait, until it is disposed. */
export function takePriority(): Disposable {
  appends += 1;
  return { [Symbol.dispose]: () => void (appends -= 1) };
}

/** Resolves once nothing in this process has priority, or after a few milliseconds. */
export async function giveWay(): Promise<void> {
  for (let waitedMs = 0; appends > 0 && waitedMs < MAX_WAIT_MS; waitedMs += 1) await sleep(1);
}
