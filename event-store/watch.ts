import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";
import { OperatorError, type Service } from "#runtime/service.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { describeMismatch, readStoreChoice } from "./installation.ts";
import { readMove } from "./opensearch/catalog/move.ts";
import { openCluster } from "./opensearch/cluster.ts";
import { assertOwn, readClusterIndices } from "./opensearch/marks.ts";

const CHECK_INTERVAL_MS = 5_000;
const CLUSTER_TIMEOUT_MS = 2_000;

/**
 * Ends the process if its event store is not the installation's, at the start or later, or if it starts on indices with
 * another installation's mark. It does not wait for a database or cluster that is unavailable, because ingest needs neither.
 *
 * @param onMoved lets a running process outlive the switch of a move, while the database fails its reads. It is called once.
 */
export function createStoreWatch(
  db: Database,
  configured: OpenSearchConfig | undefined,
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
      let unchecked = configured;
      while (!signal.aborted) {
        const mismatch = await findMismatch().catch(() => undefined);
        if (mismatch !== undefined) throw new OperatorError(mismatch);
        if (unchecked !== undefined && (await checkMarks(db, unchecked))) unchecked = undefined;
        ready.resolve();
        await sleep(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
      }
    },
  };
}

/**
 * Returns false if the marks cannot be read at the moment.
 *
 * @throws OperatorError if one is another installation's.
 */
async function checkMarks(db: Database, config: OpenSearchConfig): Promise<boolean> {
  await using cluster = await openCluster(config);
  const found = await readClusterIndices(cluster, db.probes, CLUSTER_TIMEOUT_MS).catch(() => undefined);
  // An unknown index may be one that a worker of Weir 0.3 is about to list. Until then it is neither read nor deleted.
  assertOwn(found?.filter(({ owner }) => owner === "foreign") ?? []);
  return found !== undefined;
}
