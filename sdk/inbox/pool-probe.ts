import { within } from "../waits.ts";
import type { Driver } from "./driver.ts";

/** What {@link probePool} asks of a pool. */
export interface Probe {
  /** How many spare connections to take. */
  readonly wanted: number;
  /** How long to wait for them. */
  readonly waitMs: number;
  /** Returns how many connections the inbox's transactions hold at this moment. */
  readonly countHeld: () => number;
}

/**
 * Finds out how many connections a pool can give, by taking spare ones and holding them together. Resolves to the most that
 * were open at once, including those of the inbox's transactions. Resolves to 0 if the pool gave no spare connection in time.
 */
export async function probePool(driver: Driver, { wanted, waitMs, countHeld }: Probe): Promise<number> {
  let spare = 0;
  let mostOpen = 0;
  let noteAllTaken: () => void;
  const allTaken = new Promise<void>((resolve) => (noteAllTaken = resolve));
  const probeOver = within(waitMs, allTaken);

  function holdConnection(): Promise<void> {
    spare += 1;
    mostOpen = Math.max(mostOpen, spare + countHeld());
    if (spare === wanted) noteAllTaken();
    return probeOver;
  }

  const closing = new AbortController();
  const limits = { timeoutMs: 2 * waitMs, closing: closing.signal };
  const transactions = Array.from({ length: wanted }, () => driver.transact(holdConnection, limits));
  const allEnded = Promise.allSettled(transactions);
  // A connection that arrives after the probe is over must not count.
  const result = await probeOver.then(() => mostOpen);
  // The probe's connections go back to the pool before the caller counts on them.
  if (result > 0) await within(waitMs, allEnded);
  closing.abort();
  return result;
}
