import { setTimeout as sleep } from "node:timers/promises";

import { type StoredEvent } from "#core/event.ts";
import { type FullKey } from "#core/store/writer.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import {
  claimIdempotencyKeys,
  hasIdempotencyKeys,
  KeyLeasedError,
} from "#postgres/persist/idempotency-keys.ts";

import { listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { toStoredEvent } from "../document.ts";
import { getByKeys } from "../fetch.ts";

/** Twice as long as a request to the cluster can take. After that, another event can have the key. */
const LEASE_MS = 120_000;

/** The waits for another worker to write the event that has claimed a key. After the last, the write fails. */
const WAITS_MS = [25, 50, 100, 200, 400, 800];

/**
 * Like `claimIdempotencyKeys`, in a transaction of its own. The claims are committed before any document is written, so
 * that no crash leaves a document without its key.
 */
export async function claimKeys(
  cluster: Cluster,
  db: Database,
  events: readonly StoredEvent[],
): Promise<ReadonlyMap<StoredEvent, FullKey>> {
  if (!hasIdempotencyKeys(events)) return new Map();
  const claim = (tx: Tx) => {
    const find = async (keys: readonly FullKey[]) => {
      const found = await getByKeys(cluster, await listIndices(tx), keys, { withoutPayload: true });
      return found.map((each) => each && toStoredEvent(each._source));
    };
    return claimIdempotencyKeys(tx, { find, leaseMs: LEASE_MS }, events);
  };
  for (const waitMs of WAITS_MS) {
    try {
      return await transaction(db, claim);
    } catch (error) {
      if (!(error instanceof KeyLeasedError)) throw error;
    }
    await sleep(waitMs);
  }
  return transaction(db, claim);
}
