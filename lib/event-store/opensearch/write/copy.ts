import { isDeepStrictEqual } from "node:util";

import { fullKeyOf } from "#core/store/writer.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Write, writeDocuments } from "../bulk.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, documentId, toDocument } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { getDocuments } from "../get.ts";
import { indexOfKey, type Layout } from "../index-ranges.ts";
import { routeKeys } from "../short/routing.ts";

/**
 * Writes the events of another store, then reads them back and compares them. It replaces what an interrupted call left,
 * but never brings back what was erased. The keys are distinct.
 */
export async function copyDocuments(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  documents: readonly Document[],
): Promise<void> {
  const keys = documents.map(({ stored }) => fullKeyOf(stored));
  const indices = await routeKeys(cluster, db, layout, keys);
  const writes = documents.map((document) => ({
    index: indexOfKey(indices, fullKeyOf(document.stored))!.name,
    id: documentId(fullKeyOf(document.stored)),
    document,
  }));
  const isWritten = await writeDocuments(cluster, writes);

  // An equal document is written again too, because it may never have been acknowledged.
  const taken = writes.filter((_, at) => !isWritten[at]);
  const rewrites = (await getDocuments(cluster, taken)).map((replaces, at): Write => {
    const write = taken[at]!;
    if (replaces === undefined) return write;
    const { stored } = toDocument(replaces._source);
    const isErasedSince = stored.eraseTime !== undefined && write.document.stored.eraseTime === undefined;
    return { ...write, replaces, ...(isErasedSince && { document: { ...write.document, stored } }) };
  });
  if ((await writeDocuments(cluster, rewrites)).includes(false))
    throw new ClusterUnavailableError("An event changed while it was being copied.");

  const written = [...writes.filter((_, at) => isWritten[at]), ...rewrites];
  for (const [at, found] of (await getDocuments(cluster, written)).entries()) {
    const { document } = written[at]!;
    if (found !== undefined && isDeepStrictEqual(toDocument(found._source), document)) continue;
    const { partition, offset } = document.stored.position;
    throw new Error(
      `OpenSearch did not return the event of partition ${partition}, offset ${offset} as it was written.`,
    );
  }
}
