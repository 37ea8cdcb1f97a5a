import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { transaction } from "#postgres/db/tx.ts";
import { insertDeadLetters } from "#postgres/dead-letters/insert.ts";
import { itemsOf, keysOf, STEP_ITEMS } from "#postgres/erasures/list.ts";
import { OperatorError } from "#runtime/service.ts";

import { logOf } from "../opensearch/document.ts";
import { copyDocuments } from "../opensearch/write/copy.ts";
import { whyRejected } from "../opensearch/write/rejections.ts";
import { createOpenSearchWriter, layoutOf } from "../opensearch/writer.ts";
import { commitCopied, listUnappliedErasures, markErasureApplied } from "../opensearch/catalog/move.ts";
import { type MoveContext, oldStore, SHORT_WAITS } from "./context.ts";

const CONCURRENT_CHUNKS = 4;

/**
 * Copies everything that is stored now, and returns the number of offsets that this covered. Whenever it calls `between`,
 * nothing is being copied.
 */
export async function copyStored(context: MoveContext, between?: () => Promise<void>): Promise<bigint> {
  let ranges = await oldStore.listUncopied(context.db);
  const offsets = ranges.reduce((sum, { from, to }) => sum + to - from, 0n);
  while (ranges.length > 0) {
    context.signal.throwIfAborted();
    const copies = ranges.slice(0, CONCURRENT_CHUNKS).map((range) => copyChunk(context, range));
    // None may still be running when a failure is retried.
    await Promise.allSettled(copies);
    const rests = (await Promise.all(copies)).filter(({ from, to }) => from < to);
    ranges = [...ranges.slice(CONCURRENT_CHUNKS), ...rests];
    await between?.();
  }
  return offsets;
}

/** Copies the start of a range, and returns the rest. */
async function copyChunk(
  { db, cluster, retention, deadLetter, say }: MoveContext,
  range: oldStore.Uncopied,
): Promise<oldStore.Uncopied> {
  const chunk = await oldStore.readChunk(db, range);
  const { group, topic, partition, from, to } = chunk;
  const rejected = chunk.events.flatMap(({ stored }) => {
    const detail = whyRejected(stored);
    return detail === undefined ? [] : [{ stored, detail }];
  });
  // A dead letter is named by its group and offset, and an earlier log's offset now belongs to another record. Under another
  // group's name it replaces nothing, and the workers list it as a foreign record.
  const owner = chunk.isCurrentLog ? group : `earlier-log-${chunk.segment}`;
  const letters = rejected.length === 0 ? [] : await deadLetter(owner, rejected);
  const events = chunk.events.filter(({ stored }) => !rejected.some((each) => each.stored === stored));
  const log = logOf(chunk.logSince);
  const documents = events.map((event) => ({ ...event, log }));
  await copyDocuments(cluster, db, layoutOf(cluster, retention), documents);
  const offsets = events.map(({ stored }) => stored.position.offset);
  await transaction(
    db,
    async (tx) => {
      if (!(await oldStore.markCopied(tx, chunk)))
        throw new OperatorError("Another process changed the move.");
      if (chunk.isCurrentLog) await insertDeadLetters(tx, group, letters, chunk.logSince);
      if (chunk.events.length > 0) await commitCopied(tx, { topic, partition, log, from, to }, offsets);
    },
    SHORT_WAITS,
  );
  for (const { position, letter, detail } of letters) {
    const name = chunk.isCurrentLog ? { group, ...position } : { group: "", ...letter };
    say(`An event became ${formatDeadLetterName(name)}. ${detail}`);
  }
  return { ...range, from: to };
}

/**
 * Erases in the copy what erasures have finished erasing in PostgreSQL. Call it only while nothing is being copied, because
 * a chunk may have been read before its rows were erased.
 */
export async function applyErasures({ db, cluster }: MoveContext): Promise<void> {
  const writer = createOpenSearchWriter(cluster, db);
  for (const { id, hasErased } of await listUnappliedErasures(db.pool)) {
    if (!hasErased) continue;
    for (let after: bigint | undefined = 0n; after !== undefined;) {
      const items = await itemsOf(db, id, after, STEP_ITEMS);
      await transaction(db, (tx) => writer.erase(tx, keysOf(items)));
      after = items[STEP_ITEMS - 1]?.id;
    }
    await markErasureApplied(db, id);
  }
}
