import { isDeepStrictEqual } from "node:util";

import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Duplicate, type EventBatch, type Written } from "#core/store/writer.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { lockTimelessKeys } from "#postgres/persist/timeless-keys.ts";

import { areCommitted, commitOffsets, isAnyCommitted } from "../catalog/committed-offsets.ts";
import { type IndexRow, listIndices } from "../catalog/indices.ts";
import { type Write, writeDocuments } from "../bulk.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, documentId, keyOf, logOf, toDocument } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { getDocuments } from "../get.ts";
import { dayOf, indexOfDay, type Layout } from "../index-ranges.ts";
import { ensureIndices } from "../indices.ts";
import { assertStorable } from "./rejections.ts";

// Documents are written before the transaction, and count once it has recorded their offsets as committed. Whoever
// meets a document that is not committed takes responsibility for it. See docs/decisions/opensearch.md.

/** The document that has an event's key. */
interface Holder extends Document {
  readonly isCommitted: boolean;
}

/** A document can change between reading and replacing it, but rarely again and again. */
const MAX_ROUNDS = 10;

/** Implements `EventWriter.write`. */
export async function writeEvents(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  batches: readonly EventBatch[],
): Promise<(tx: Tx) => Promise<readonly Written[]>> {
  const { offered, ended } = await toWrites(cluster, db, layout, batches);
  const firsts = new Map<string, Write>();
  for (const write of offered.flat()) if (!firsts.has(write.id)) firsts.set(write.id, write);
  const holders = await claimKeys(cluster, db, [...firsts.values()]);
  const ranges = batches
    .flatMap(({ events, logSince, range }) =>
      (range === undefined ? events.map(rangeOf) : [range]).map((each) => ({
        ...each,
        log: logOf(logSince),
      })),
    )
    .filter(({ from, to }) => from < to);
  // A new document from a committed offset replaces one that the cluster has lost. Its deliveries exist already.
  const read = offered.filter((_, index) => batches[index]!.range !== undefined).flat();
  const isReread = read.length > 0 && (await isAnyCommitted(db.pool, ranges));
  for (const { id, document } of isReread ? await filterCommitted(db, read) : []) {
    const holder = holders.get(id)!;
    if (isSameRecord(holder, document)) holders.set(id, { ...holder, isCommitted: true });
  }
  const outcomes = outcomesOf(offered, holders);
  return async (tx) => {
    // From here on retention waits for the transaction, which has locked a checkpoint.
    const listed = ended.length === 0 ? [] : await listIndices(tx);
    if (!ended.every(({ id }) => listed.some((each) => each.id === id)))
      throw new Error("Retention removed an index while events were being written to it.");
    await commitOffsets(tx, ranges);
    return outcomes;
  };
}

async function filterCommitted(db: Database, writes: readonly Write[]): Promise<readonly Write[]> {
  const positions = writes.map(({ document: { stored, log } }) => ({ ...stored.position, log }));
  const isCommitted = await areCommitted(db.pool, positions);
  return writes.filter((_, index) => isCommitted[index]);
}

function rangeOf({ position: { topic, partition, offset } }: StoredEvent): NonNullable<EventBatch["range"]> {
  return { topic, partition, from: offset, to: offset + 1n };
}

/**
 * Gives each event its document and its place, and creates the indices that are missing. `ended` are those of its indices
 * that retention could remove.
 */
async function toWrites(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  batches: readonly EventBatch[],
): Promise<{ readonly offered: readonly (readonly Write[])[]; readonly ended: readonly IndexRow[] }> {
  const events = batches.flatMap((batch) => batch.events);
  if (events.length === 0) return { offered: batches.map(() => []), ended: [] };
  events.forEach(assertStorable);
  const retries = await findTimelessRetries(db, events);
  const days = new Set(events.map((event) => dayOf(keyOf(retries.get(event) ?? event).occurredAt)));
  const indices = await ensureIndices(cluster, db, layout, days);
  // Storing times are compared with other times from PostgreSQL's clock, such as when a subscription was created.
  const storedAt = await databaseTime(db.pool);
  const offered = batches.map((batch) => {
    const log = logOf(batch.logSince);
    return batch.events.map((event) => {
      const stored = retries.get(event) ?? event;
      const key = keyOf(stored);
      const index = indexOfDay(indices, dayOf(key.occurredAt))!.name;
      return { index, id: documentId(key), document: { stored, storedAt, log } };
    });
  });
  const used = [...days].map((day) => indexOfDay(indices, day)!);
  return { offered, ended: used.filter(({ endDay }) => endDay <= dayOf(storedAt)) };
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

/** Creates the documents whose ids are free, and returns the holder of each id. Every holder is durable. */
async function claimKeys(
  cluster: Cluster,
  db: Database,
  writes: readonly Write[],
): Promise<Map<string, Holder>> {
  const holders = new Map<string, Holder>();
  let pending: readonly (Write & { readonly isCommitted?: boolean })[] = writes;
  for (let round = 0; pending.length > 0; round++) {
    if (round === MAX_ROUNDS)
      throw new ClusterUnavailableError("Other workers keep changing the same events.");
    const isWritten = await writeDocuments(cluster, pending);
    for (const [index, { id, document, isCommitted = false }] of pending.entries())
      if (isWritten[index]) holders.set(id, { ...document, isCommitted });

    const taken = writes.filter(({ id }) => !holders.has(id));
    const found = await getDocuments(cluster, taken);
    const existing = taken.map((write, index): Write => {
      const replaces = found[index];
      return replaces === undefined ? write : { ...write, document: toDocument(replaces._source), replaces };
    });
    const committed = new Set(
      await filterCommitted(
        db,
        existing.filter(({ replaces }) => replaces !== undefined),
      ),
    );
    pending = existing.flatMap((write, index) => {
      const [{ document }, isCommitted] = [write, committed.has(write)];
      const { eraseTime } = taken[index]!.document.stored;
      // A snapshot or a fenced worker can bring back what was erased.
      if (eraseTime !== undefined && document.stored.eraseTime === undefined)
        return {
          ...write,
          document: { ...document, stored: toErased(document.stored, eraseTime) },
          isCommitted,
        };
      // A read can show a write that was never acknowledged, and that a failover would lose. Writing it again makes it
      // durable.
      if (!isCommitted) return write;
      holders.set(write.id, { ...document, isCommitted });
      return [];
    });
  }
  return holders;
}

function outcomesOf(
  offered: readonly (readonly Write[])[],
  holders: ReadonlyMap<string, Holder>,
): readonly Written[] {
  const isOwn = ({ id, document }: Write): boolean => isSameRecord(holders.get(id)!, document);
  const own = new Set(
    offered
      .flat()
      .filter(isOwn)
      .map(({ id }) => id),
  );
  const handled = new Set<string>();
  return offered.map((writes) => {
    const [written, adopted, repeated]: [StoredEvent[], StoredEvent[], Duplicate[]] = [[], [], []];
    for (const write of writes) {
      const [holder, event, isSamePosition] = [holders.get(write.id)!, write.document.stored, isOwn(write)];
      const isNew = !holder.isCommitted && !handled.has(write.id) && isSamePosition === own.has(write.id);
      if (isNew) {
        handled.add(write.id);
        (isSamePosition ? written : adopted).push(holder.stored);
      }
      if (!isNew || !isSamePosition)
        repeated.push({ event, isSamePosition, differs: !isSamePosition && differ(holder.stored, event) });
    }
    return { written, repeated, ...(adopted.length > 0 && { adopted }) };
  });
}

function isSameRecord(holder: Document, offered: Document): boolean {
  const [a, b] = [holder.stored.position, offered.stored.position];
  return (
    a.offset === b.offset && a.partition === b.partition && a.topic === b.topic && holder.log >= offered.log
  );
}

/** Different spellings of one instant are equal, and an erased event has nothing left to compare. */
function differ(...events: readonly [StoredEvent, StoredEvent]): boolean {
  if (events.some(({ eraseTime }) => eraseTime !== undefined)) return false;
  const [a, b] = events.map(({ event: { time, data, ...attributes } }) => ({
    ...attributes,
    time: time && [time.seconds, time.nanos],
    data: data && [
      data.protoType,
      Buffer.from(data.bytes.buffer, data.bytes.byteOffset, data.bytes.byteLength),
    ],
  }));
  return !isDeepStrictEqual(a, b);
}
