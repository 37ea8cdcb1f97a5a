import { toErased } from "#core/erasures/erased.ts";
import { type ErasedKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { LOCK_GROUPS } from "../../row-groups/lock.ts";
import { type Write, writeDocuments } from "../bulk.ts";
import { listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, documentId, toDocument } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { getByKeys } from "../fetch.ts";
import { type ErasedEvent, eraseInGroups } from "../groups/erase.ts";
import { indexOfKey } from "../index-ranges.ts";
import { refresh } from "../refresh.ts";

/** Limits how many payloads are in memory. */
const KEYS_PER_REQUEST = 100;

/** Implements `EventWriter.erase`. The documents change at once, and their row groups when the transaction commits. */
export async function eraseEvents(
  cluster: Cluster,
  tx: Tx,
  keys: readonly ErasedKey[],
  extensions: readonly string[],
): Promise<void> {
  // First, because a rebuild could otherwise insert what it has read before the erasure.
  await tx.query({ text: LOCK_GROUPS });
  const indices = await listIndices(tx);
  const changed = new Set<string>();
  const events: ErasedEvent[] = [];
  for (let from = 0; from < keys.length; from += KEYS_PER_REQUEST) {
    const part = keys.slice(from, from + KEYS_PER_REQUEST);
    const found = await getByKeys(cluster, indices, part, { withoutPayload: true });
    const writes: Write[] = [];
    for (const [position, key] of part.entries()) {
      const index = indexOfKey(indices, key);
      if (index === undefined) continue;
      const replaces = found[position];
      // A document that looks erased is written too, because that version may never have been acknowledged.
      const document = replaces && toErasedDocument(toDocument(replaces._source), key);
      if (document !== undefined)
        writes.push({ index: index.name, id: documentId(key), document, replaces: replaces! });
      events.push({ index: index.id, time: key.occurredAt, document });
    }
    if ((await writeDocuments(cluster, writes)).includes(false))
      throw new ClusterUnavailableError("An event changed while it was being erased.");
    for (const { index } of writes) changed.add(index);
  }
  await refresh(cluster, [...changed]);
  await eraseInGroups(tx, events, extensions);
}

function toErasedDocument({ stored, ...rest }: Document, { eraseTime }: ErasedKey): Document {
  return { ...rest, stored: toErased(stored, stored.eraseTime ?? eraseTime) };
}
