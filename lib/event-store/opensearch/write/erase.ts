import { toErased } from "#core/erasures/erased.ts";
import { type ErasedKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { listIndices } from "../catalog/indices.ts";
import { type Write, writeDocuments } from "../bulk.ts";
import { type Cluster } from "../cluster.ts";
import { documentId, toDocument } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { getByKeys } from "../fetch.ts";
import { indexOfKey } from "../index-ranges.ts";
import { refresh } from "../refresh.ts";

/** Limits how many payloads are in memory. */
const KEYS_PER_REQUEST = 100;

/** Implements `EventWriter.erase`. It takes effect at once, even if the transaction does not commit. */
export async function eraseEvents(cluster: Cluster, tx: Tx, keys: readonly ErasedKey[]): Promise<void> {
  const indices = await listIndices(tx);
  const changed = new Set<string>();
  for (let from = 0; from < keys.length; from += KEYS_PER_REQUEST) {
    const part = keys.slice(from, from + KEYS_PER_REQUEST);
    const found = await getByKeys(cluster, indices, part, { withoutPayload: true });
    // A document that looks erased is written too, because that version may never have been acknowledged.
    const writes = part.flatMap((key, position): Write[] => {
      const replaces = found[position];
      if (replaces === undefined) return [];
      const { stored, ...rest } = toDocument(replaces._source);
      const document = { ...rest, stored: toErased(stored, stored.eraseTime ?? key.eraseTime) };
      return [{ index: indexOfKey(indices, key)!.name, id: documentId(key), document, replaces }];
    });
    if ((await writeDocuments(cluster, writes)).includes(false))
      throw new ClusterUnavailableError("An event changed while it was being erased.");
    for (const { index } of writes) changed.add(index);
  }
  await refresh(cluster, [...changed]);
}
