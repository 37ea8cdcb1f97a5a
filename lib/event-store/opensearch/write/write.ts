import { type StoredEvent } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { type EventBatch, type Written, fullKeyOf } from "#core/store/writer.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { lockTimelessKeys } from "#postgres/persist/timeless-keys.ts";

import { isAnyCommitted, type PartitionLog } from "../catalog/committed-offsets.ts";
import { commitLocated } from "../catalog/index-offsets.ts";
import { type IndexRow, listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, documentId, logOf } from "../document.ts";
import { type IndexedEvent } from "../groups/collect.ts";
import { prepareGroups, type WrittenDocuments } from "../groups/write.ts";
import { dayOf, indexOfKey, type Layout } from "../index-ranges.ts";
import { routeKeys } from "../short/routing.ts";
import { claimKeys } from "./idempotency-keys.ts";
import { isSameRecord, markRestored, type Offer, type Original, writeOriginals } from "./originals.ts";
import { outcomesOf } from "./outcomes.ts";
import { assertStorable } from "./rejections.ts";

// Documents are written before the transaction, and count once it has recorded their offsets as committed. Whoever
// meets a document that is not committed takes responsibility for it. See docs/internals/decisions/opensearch.md.

/** Implements `EventWriter.write`. */
export async function writeEvents(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  extensions: readonly string[],
  batches: readonly EventBatch[],
): Promise<(tx: Tx) => Promise<readonly Written[]>> {
  const buildGroups = await prepareGroups(db, extensions);
  const { offered, expirable } = await toWrites(cluster, db, layout, batches);
  const originals = await writeOriginals(cluster, db, offered.flat());

  const ranges = batches.flatMap(rangesToCommit);
  const fromRanges = offered.filter((_, index) => batches[index]!.range !== undefined).flat();
  const isReread = fromRanges.length > 0 && (await isAnyCommitted(db.pool, ranges));
  if (isReread) await markRestored(db, originals, fromRanges);

  const outcomes = await outcomesOf(offered, originals);
  const located = offered.flat().map(({ index, id, document }) => {
    const isOriginal = isOwnDocument(originals.get(id)!.document, document);
    return { ...document.stored.position, log: document.log, index, isOriginal };
  });
  const commitGroups = await buildGroups({ ranges, ...sortDocuments(offered.flat(), originals) });
  return async (tx) => {
    // From here on retention waits for the transaction, which has locked a checkpoint.
    await assertNotRemoved(tx, expirable);
    const ends = await commitLocated(tx, ranges, located);
    await commitGroups(tx, ends);
    return outcomes;
  };
}

function isOwnDocument(original: Document, offered: Document): boolean {
  return isSameRecord(original, offered) && original.log === offered.log;
}

/** Finds the documents of a write that concern the row groups. A duplicate of a committed event changes none. */
function sortDocuments(
  offers: readonly Offer[],
  originals: ReadonlyMap<string, Original>,
): Pick<WrittenDocuments, "own" | "rewritten"> {
  const own = new Map<string, IndexedEvent>();
  for (const { id, indexId, document } of offers) {
    const original = originals.get(id)!.document;
    if (isOwnDocument(original, document)) own.set(id, { stored: original.stored, index: indexId });
  }
  const rewritten = originals.values().filter(({ id, replaces }) => replaces !== undefined && !own.has(id));
  return { own: [...own.values()], rewritten: Array.from(rewritten, ({ document }) => document.stored) };
}

/** A batch's range, or else the offset of each of its events. */
function rangesToCommit({ events, logSince, range }: EventBatch): readonly (PartitionLog & OffsetRange)[] {
  const log = logOf(logSince);
  if (range !== undefined) return range.from < range.to ? [{ ...range, log }] : [];
  return events.map(({ position: { offset, ...partition } }) => ({
    ...partition,
    log,
    from: offset,
    to: offset + 1n,
  }));
}

async function assertNotRemoved(tx: Tx, indices: readonly IndexRow[]): Promise<void> {
  if (indices.length === 0) return;
  const listed = new Set((await listIndices(tx)).map(({ id }) => id));
  if (!indices.every(({ id }) => listed.has(id)))
    throw new Error("Retention removed an index while events were being written to it.");
}

/**
 * Gives each event its document and its place, and creates the indices that are missing. `expirable` are those of its indices
 * that retention could remove.
 */
async function toWrites(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  batches: readonly EventBatch[],
): Promise<{ readonly offered: readonly (readonly Offer[])[]; readonly expirable: readonly IndexRow[] }> {
  const events = batches.flatMap((batch) => batch.events);
  if (events.length === 0) return { offered: batches.map(() => []), expirable: [] };
  events.forEach(assertStorable);
  const retries = await findTimelessRetries(db, events);
  const identified = events.map((event) => retries.get(event) ?? event);
  const firsts = await claimKeys(cluster, db, identified);
  const keys = identified.map((event) => firsts.get(event) ?? fullKeyOf(event));
  const indices = await routeKeys(cluster, db, layout, keys);
  // Storing times are compared with other times from PostgreSQL's clock, such as when a subscription was created.
  const storedAt = await databaseTime(db.pool);
  const offered = batches.map((batch) => {
    const log = logOf(batch.logSince);
    return batch.events.map((event) => {
      const stored = retries.get(event) ?? event;
      const first = firsts.get(stored);
      const key = first ?? fullKeyOf(stored);
      const { name: index, id: indexId } = indexOfKey(indices, key)!;
      return { index, indexId, id: documentId(key), document: { stored, storedAt, log }, first };
    });
  });
  const used = [...new Set(keys.map((key) => indexOfKey(indices, key)!))];
  return { offered, expirable: used.filter(({ endDay }) => endDay <= dayOf(storedAt)) };
}

/**
 * Maps each retry of an event without a time to a copy with the first accept time, so that both have the same key. The
 * keys are committed before any document is written.
 */
async function findTimelessRetries(
  db: Database,
  events: readonly StoredEvent[],
): Promise<ReadonlyMap<StoredEvent, StoredEvent>> {
  const timeless = events.filter(({ event }) => event.time === undefined);
  const groups = timeless.length === 0 ? [] : await lockTimelessKeys(db.pool, timeless);
  return new Map(
    groups.flatMap(({ records, original: { acceptTime } }) =>
      records
        .filter((each) => each.acceptTime !== acceptTime)
        .map((each) => [each, { ...each, acceptTime }] as const),
    ),
  );
}
