import { toErased } from "#core/erasures/erased.ts";
import { type FullKey } from "#core/store/writer.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Write, writeDocuments } from "../bulk.ts";
import { areCommitted } from "../catalog/committed-offsets.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, toDocument } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { getDocuments } from "../get.ts";

/** A record, at the address of the document that it becomes or repeats. */
export interface Offer extends Write {
  /** The id under which PostgreSQL lists the index. */
  readonly indexId: number;
  /** Set if it repeats an idempotency key. The address is then another event's, so its document is never written. */
  readonly first?: FullKey | undefined;
}

/** The document that has an event's key. Every other record with that key is its duplicate. */
export interface Original extends Write {
  /** Its offset is committed, so its deliveries exist. */
  readonly isCommitted?: boolean;
}

/** A document can change between reading and replacing it, but rarely again and again. */
const MAX_ROUNDS = 10;

/** Writes the first document of each id that is free, and returns the original of every id. All of them are durable. */
export async function writeOriginals(
  cluster: Cluster,
  db: Database,
  offers: readonly Offer[],
): Promise<Map<string, Original>> {
  const firsts = new Map<string, Offer>();
  const { own = [], repeats = [] } = Object.groupBy(offers, ({ first }) => (first ? "repeats" : "own"));
  for (const offer of [...own, ...repeats]) firsts.getOrInsert(offer.id, offer);

  const originals = new Map<string, Original>();
  let pending: (Original & Pick<Offer, "first">)[] = [...firsts.values()];
  for (let round = 0; pending.length > 0; round++) {
    if (round === MAX_ROUNDS)
      throw new ClusterUnavailableError("Other workers keep changing the same events.");
    const writes = pending.filter(({ first }) => first === undefined);
    const isWritten = await writeDocuments(cluster, writes);
    for (const [index, write] of writes.entries()) if (isWritten[index]) originals.set(write.id, write);

    const refused = pending.filter(({ id }) => !originals.has(id)).map(({ id }) => firsts.get(id)!);
    const existing = await readOriginals(cluster, db, refused);
    pending = [];
    for (const offered of refused) {
      const original = existing.get(offered.id);
      const next = original === undefined ? offered : rewriteOf(original, offered);
      if (next === undefined) originals.set(offered.id, original!);
      else pending.push(next);
    }
  }
  return originals;
}

/** Reads the documents that have these ids, each as the write that would replace it with itself. */
async function readOriginals(
  cluster: Cluster,
  db: Database,
  writes: readonly Write[],
): Promise<ReadonlyMap<string, Original>> {
  const found = (await getDocuments(cluster, writes)).flatMap((replaces, at) => {
    const { index, id } = writes[at]!;
    return replaces === undefined ? [] : { index, id, document: toDocument(replaces._source), replaces };
  });
  const isCommitted = await areCommitted(db.pool, found.map(positionOf));
  return new Map(found.map((write, index) => [write.id, { ...write, isCommitted: isCommitted[index]! }]));
}

/** What must be written before an original that was read can be relied on, if anything. */
function rewriteOf(original: Original, offered: Offer): Original | undefined {
  const { document } = original;
  const { eraseTime } = offered.document.stored;
  // A snapshot or a fenced worker can bring back what was erased.
  if (eraseTime !== undefined && offered.first === undefined && document.stored.eraseTime === undefined)
    return { ...original, document: { ...document, stored: toErased(document.stored, eraseTime) } };
  // A read can show a write that was never acknowledged, and that a failover would lose. Writing it again makes it durable.
  return original.isCommitted ? undefined : original;
}

/** Marks as committed the new documents from committed offsets. They replace ones that the cluster has lost. */
export async function markRestored(
  db: Database,
  originals: Map<string, Original>,
  writes: readonly Write[],
): Promise<void> {
  const isCommitted = await areCommitted(db.pool, writes.map(positionOf));
  for (const [index, { id, document }] of writes.entries()) {
    const original = originals.get(id)!;
    if (isCommitted[index] && isSameRecord(original.document, document))
      originals.set(id, { ...original, isCommitted: true });
  }
}

/** Whether an original came from the record that is offered, and not from an earlier log's record at that offset. */
export function isSameRecord(original: Document, offered: Document): boolean {
  const [a, b] = [original.stored.position, offered.stored.position];
  return (
    a.offset === b.offset && a.partition === b.partition && a.topic === b.topic && original.log >= offered.log
  );
}

function positionOf({ document: { stored, log } }: Write) {
  return { ...stored.position, log };
}
