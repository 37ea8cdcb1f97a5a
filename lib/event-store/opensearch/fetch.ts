import { type StoredEvent } from "#core/event.ts";
import { type FullKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type IndexRow, listIndices } from "./catalog/indices.ts";
import { type Cluster } from "./cluster.ts";
import { documentId, toStoredEvent } from "./document.ts";
import { type Found, type GetOptions, getDocuments } from "./get.ts";
import { indexOfKey } from "./index-ranges.ts";

/** Like `getDocuments`, by key. */
export async function getByKeys(
  cluster: Cluster,
  indices: readonly IndexRow[],
  keys: readonly FullKey[],
  options?: GetOptions,
): Promise<readonly (Found | undefined)[]> {
  const addresses = keys.map((key) => {
    const index = indexOfKey(indices, key);
    return index && { index: index.name, id: documentId(key) };
  });
  const found = await getDocuments(
    cluster,
    addresses.filter((each) => each !== undefined),
    options,
  );
  let next = 0;
  return addresses.map((address) => address && found[next++]);
}

/** Implements `EventWriter.fetch`. */
export async function fetchEvents(
  cluster: Cluster,
  tx: Pick<Tx, "query">,
  keys: readonly FullKey[],
): Promise<readonly (StoredEvent | undefined)[]> {
  if (keys.length === 0) return [];
  const found = await getByKeys(cluster, await listIndices(tx), keys);
  return found.map((each) => each && toStoredEvent(each._source));
}
