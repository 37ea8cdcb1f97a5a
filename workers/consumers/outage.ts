/** Long enough to sit out a failover without a rebalance. */
export const OUTAGE_LIMIT_MS = 30_000;

/** Decides from a group member's reports whether it is cut off from the database. */
export interface Outage {
  /** Its reports have failed for {@link OUTAGE_LIMIT_MS}, and it has stored nothing in that time. */
  readonly isCutOff: boolean;
  /** Resolves at the next change of `isCutOff`. */
  readonly change: Promise<void>;
  succeeded(): void;
  /**
   * @param records how many it has stored so far. Reports have a short timeout, so they can fail on an overloaded
   * database that still stores.
   */
  failed(records: bigint): void;
}

/** @param clock returns milliseconds, and never goes back. */
export function createOutage(clock: () => number = () => performance.now()): Outage {
  let since: { readonly time: number; readonly records: bigint } | undefined;
  let isCutOff = false;
  let changed = Promise.withResolvers<void>();

  function set(next: boolean): void {
    if (next === isCutOff) return;
    isCutOff = next;
    changed.resolve();
    changed = Promise.withResolvers();
  }

  return {
    get isCutOff() {
      return isCutOff;
    },
    get change() {
      return changed.promise;
    },
    succeeded() {
      since = undefined;
      set(false);
    },
    failed(records) {
      if (since?.records !== records) since = { time: clock(), records };
      set(clock() - since.time >= OUTAGE_LIMIT_MS);
    },
  };
}
