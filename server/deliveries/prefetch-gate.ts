import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";

const RECHECK_MS = 10_000;

/**
 * Returns a function that says whether every process supports prefetching. An older server cannot release a delivery, and
 * after a client's crash any older process could fail all that the client held. It needs a connection, and never rejects.
 */
export function createPrefetchGate({ pool }: Database): () => Promise<boolean> {
  let checkedAt = -Infinity;
  let isOpen: Promise<boolean>;
  return () => {
    if (performance.now() - checkedAt >= RECHECK_MS) {
      checkedAt = performance.now();
      isOpen = findOlderProcesses(pool, "prefetching").then(
        (older) => older.length === 0,
        () => false,
      );
    }
    return isOpen;
  };
}
