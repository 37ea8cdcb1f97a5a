import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses, type GatedFeature } from "#postgres/db/version-gate.ts";

const RECHECK_MS = 10_000;

/**
 * Returns a function that says whether every process knows a feature, cheaply enough to ask for each call. Its answer can be
 * ten seconds old. It needs a connection, and never rejects.
 */
export function createFeatureCheck({ pool }: Database, feature: GatedFeature): () => Promise<boolean> {
  let checkedAt = -Infinity;
  let isOpen: Promise<boolean>;
  return () => {
    if (performance.now() - checkedAt >= RECHECK_MS) {
      checkedAt = performance.now();
      isOpen = findOlderProcesses(pool, feature).then(
        (older) => older.length === 0,
        () => false,
      );
    }
    return isOpen;
  };
}
