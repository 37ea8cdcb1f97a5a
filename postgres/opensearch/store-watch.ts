import { setTimeout as sleep } from "node:timers/promises";

import { OperatorError, type Service } from "#runtime/service.ts";

import { type Database } from "../db/pool.ts";
import { describeMismatch, readStoreChoice, type StoreChoice } from "./installation.ts";

const CHECK_INTERVAL_MS = 5_000;

/**
 * Ends the process if its event store is not the installation's, at the start or later. It does not wait for a database
 * that is unavailable or not migrated, because ingest needs none.
 */
export function createStoreWatch(db: Database, configured: StoreChoice): Service {
  const ready = Promise.withResolvers<void>();
  return {
    name: "event store",
    ready: ready.promise,
    async run(signal) {
      while (!signal.aborted) {
        const mismatch = await readStoreChoice(db.probes).then(
          (installed) => describeMismatch(installed, configured),
          () => undefined,
        );
        if (mismatch !== undefined) throw new OperatorError(mismatch);
        ready.resolve();
        await sleep(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
      }
    },
  };
}
