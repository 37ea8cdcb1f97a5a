import { setImmediate as yieldToEventLoop } from "node:timers/promises";

import { type StoredEvent } from "#core/event.ts";
import { haveSamePayload, isConflict } from "#core/store/conflict.ts";
import { type Duplicate, type Written } from "#core/store/writer.ts";

import { isSameRecord, type Offer, type Original } from "./originals.ts";

/** Comparing much JSON can take longer than the worker may go without a heartbeat. */
const YIELD_EVERY_MS = 50;

/**
 * Returns the outcome of each batch. One write answers for each original that is not committed, and so gets its
 * deliveries created: the first that is its own record, or else the first duplicate, which adopts it.
 */
export async function outcomesOf(
  batches: readonly (readonly Offer[])[],
  originals: ReadonlyMap<string, Original>,
): Promise<readonly Written[]> {
  const isOwn = ({ id, document }: Offer): boolean => isSameRecord(originals.get(id)!.document, document);
  const uncommitted = batches.flat().filter(({ id }) => !originals.get(id)!.isCommitted);
  const responsible = new Map<string, Offer>();
  for (const write of [...uncommitted.filter(isOwn), ...uncommitted])
    responsible.getOrInsert(write.id, write);

  const conflicts = await findConflicts(
    batches.flat().filter((write) => !isOwn(write)),
    originals,
  );
  return batches.map((writes) => {
    const [written, adopted, repeated]: [StoredEvent[], StoredEvent[], Duplicate[]] = [[], [], []];
    for (const write of writes) {
      const original = originals.get(write.id)!.document.stored;
      const event = write.document.stored;
      const isResponsible = responsible.get(write.id) === write;
      if (!isOwn(write)) {
        const differs = conflicts.has(write);
        repeated.push({ event, isSamePosition: false, differs, ...(write.first && { first: write.first }) });
        if (isResponsible) adopted.push(original);
      } else if (isResponsible) written.push(original);
      else repeated.push({ event, isSamePosition: true, differs: false });
    }
    return { written, repeated, ...(adopted.length > 0 && { adopted }) };
  });
}

async function findConflicts(
  repeats: readonly Offer[],
  originals: ReadonlyMap<string, Original>,
): Promise<ReadonlySet<Offer>> {
  const conflicts = new Set<Offer>();
  let yieldedAt = performance.now();
  for (const write of repeats) {
    const [first, repeat] = [originals.get(write.id)!.document.stored, write.document.stored];
    if (isConflict(first, repeat, haveSamePayload(first.event, repeat.event))) conflicts.add(write);
    if (performance.now() - yieldedAt < YIELD_EVERY_MS) continue;
    await yieldToEventLoop();
    yieldedAt = performance.now();
  }
  return conflicts;
}
