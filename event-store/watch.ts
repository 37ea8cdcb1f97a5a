import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";
import { OperatorError, type Service } from "#runtime/service.ts";

import { describeMismatch, readStoreChoice, type StoreChoice } from "./installation.ts";
import { readMove } from "./opensearch/catalog/move.ts";

const CHECK_INTERVAL_MS = 5_000;

/**
 * Ends the process if its event store is not the installation's, at the start or later. It does not wait for a database
 * that is unavailable or not migrated, because ingest needs none.
 *
 * @param onMoved lets a running process outlive the switch of a move, while the database fails its reads. It is called once.
 */
export function createStoreWatch(
  db: Database,
  configured: StoreChoice,
  onMoved?: (mismatch: string) => void,
): Service {
  const ready = Promise.withResolvers<void>();
  let [hasMatched, hasMoved] = [false, false];
  async function findMismatch(): Promise<string | undefined> {
    const mismatch = describeMismatch(await readStoreChoice(db.probes), configured);
    hasMatched ||= mismatch === undefined;
    if (mismatch === undefined || onMoved === undefined || !hasMatched) return mismatch;
    if ((await readMove(db.probes))?.isSwitched !== true) return mismatch;
    if (!hasMoved) onMoved(mismatch);
    hasMoved = true;
    return undefined;
  }
  return {
    name: "event store",
    ready: ready.promise,
    async run(signal) {
      while (!signal.aborted) {
        const mismatch = await findMismatch().catch(() => undefined);
        if (mismatch !== undefined) throw new OperatorError(mismatch);
        ready.resolve();
        await sleep(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
      }
    },
  };
}
