import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";

const RECHECK_MS = 10_000;

/**
 * Returns a function that says whether every process knows runs. An older one would charge each delivery of an expired run an
 * attempt. It needs a connection, and never rejects.
 */
export function createRunGate({ pool }: Database): () => Promise<boolean> {
  let checkedAt = -Infinity;
  let isOpen: Promise<boolean>;
  return () => {
    if (performance.now() - checkedAt >= RECHECK_MS) {
      checkedAt = performance.now();
      isOpen = findOlderProcesses(pool, "runs of an ordered key").then(
        (older) => older.length === 0,
        () => false,
      );
    }
    return isOpen;
  };
}
