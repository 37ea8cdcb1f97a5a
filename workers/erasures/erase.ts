import { parseDeadLetterName } from "#core/dead-letters/name.ts";
import { sumBySubscription, totalOf } from "#core/erasures/deliveries.ts";
import { type ErasureCounts } from "#core/erasures/erasure.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { type ErasedKey } from "#core/store/writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import {
  type DeadLetterKey,
  eraseDeadLetters,
  findDeadLettersOf,
  findRecordsOf,
} from "#postgres/erasures/dead-letters.ts";
import { eraseDeliveries } from "#postgres/erasures/deliveries.ts";
import { type ClaimedErasure, JUST_ERASED, noteWait, saveProgress } from "#postgres/erasures/erasures.ts";
import { itemsOf, keysOf, STEP_ITEMS } from "#postgres/erasures/list.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { deleteEntriesOfRecords, deletePublishedEntries } from "#postgres/outbox/retention.ts";
import { findHashedKeys } from "#postgres/persist/idempotency-keys.ts";
import { deleteKeptEvents } from "#postgres/retention/kept-events.ts";

import { type ErasureOptions } from "./options.ts";

/** A shorter wait for an outbox is not worth a note. */
const SLOW_MS = 2_000;

/** Erases the next items that an erasure has listed, wherever Weir keeps something of them. It is safe to repeat. */
export async function eraseListed(options: ErasureOptions, erasure: ClaimedErasure): Promise<void> {
  const { db, store } = options;
  const items = await itemsOf(db, erasure.id, erasure.erasedItem, STEP_ITEMS);
  const keys = keysOf(items);
  const letters = items.flatMap(({ name, time }) => {
    const parsed = parseDeadLetterName(name);
    return parsed.ok ? { ...parsed.value, recordTime: time } : [];
  });
  // The tenant of an expired event is known only until its kept copy is deleted.
  const ofEvents = await findDeadLettersOf(db, store, options.group, keys);
  // The store comes first, so that no recovery can create a delivery after its event's deliveries were cancelled.
  if (keys.length > 0) {
    await transaction(db, (tx) => store.erase(tx, keys));
    await transaction(db, (tx) => deleteKeptEvents(tx, keys));
  }
  const cancelled = await eraseDeliveries(db, keys);
  const { outboxEntries, unreachedOutboxes } = await eraseFromOutboxes(options, erasure, keys, letters);
  await saveProgress(db, erasure, async (tx) => {
    const deadLetters = await eraseDeadLetters(tx, [...letters, ...ofEvents]);
    const counts = addCounts(erasure.counts, {
      cancelledDeliveries: totalOf(cancelled),
      outboxEntries,
      deadLetters,
    });
    return {
      ...JUST_ERASED,
      erasedItem: items.at(-1)?.id ?? erasure.lastItem,
      counts,
      unreachedOutboxes,
      cancelledDeliveries: sumBySubscription([...erasure.cancelledDeliveries, ...cancelled]),
    };
  });
}

/** Returns the sum of two sets of counts. */
export function addCounts(counts: ErasureCounts, more: ErasureCounts): ErasureCounts {
  const sums: Record<string, number> = { ...counts };
  for (const [name, count] of Object.entries(more)) sums[name] = (sums[name] ?? 0) + count;
  return sums;
}

/** An outbox that fails is reported and not tried again, so that it cannot hold up the rest. */
async function eraseFromOutboxes(
  { db, outboxes, log }: ErasureOptions,
  erasure: ClaimedErasure,
  keys: readonly ErasedKey[],
  letters: readonly DeadLetterKey[],
) {
  const unreached = new Set([
    ...erasure.unreachedOutboxes,
    ...erasure.outboxes.filter((id) => !outboxes.has(id)),
  ]);
  const hashedKeys = outboxes.size === 0 ? [] : await findHashedKeys(db.pool, keys);
  // A conflict is listed under the id of its replay, which no entry has.
  const records = outboxes.size === 0 ? [] : await findRecordsOf(db, letters);
  let outboxEntries = 0;
  for (const [id, outbox] of outboxes) {
    if (unreached.has(id) || keys.length + records.length === 0) continue;
    const why =
      `Deleting from weir.published in ${formatOutboxName(id)} is taking long. The table may be locked, or its ` +
      "database unreachable. At the time limit, the erasure goes on without this outbox.";
    const timer = setTimeout(() => void noteWait(db, erasure, why).catch(() => {}), SLOW_MS);
    try {
      outboxEntries += await deletePublishedEntries(outbox, keys, hashedKeys);
      if (records.length > 0) outboxEntries += await deleteEntriesOfRecords(outbox, records);
    } catch (error) {
      if (!(error instanceof OutboxError)) throw error;
      log.warn("An erasure could not delete the published entries of an outbox", { outbox: id, error });
      unreached.add(id);
    } finally {
      clearTimeout(timer);
    }
  }
  return { outboxEntries, unreachedOutboxes: [...unreached] };
}
