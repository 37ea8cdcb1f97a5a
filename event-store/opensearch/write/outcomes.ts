import { type EventData, type StoredEvent } from "#core/event.ts";
import { isConflict } from "#core/store/conflict.ts";
import { type Duplicate, type Written } from "#core/store/writer.ts";

import { isSameRecord, type Offer, type Original } from "./originals.ts";

/**
 * Returns the outcome of each batch. One write answers for each original that is not committed, and so gets its
 * deliveries created: the first that is its own record, or else the first duplicate, which adopts it.
 */
export function outcomesOf(
  batches: readonly (readonly Offer[])[],
  originals: ReadonlyMap<string, Original>,
): readonly Written[] {
  const isOwn = ({ id, document }: Offer): boolean => isSameRecord(originals.get(id)!.document, document);
  const uncommitted = batches.flat().filter(({ id }) => !originals.get(id)!.isCommitted);
  const responsible = new Map<string, Offer>();
  for (const write of [...uncommitted.filter(isOwn), ...uncommitted])
    if (!responsible.has(write.id)) responsible.set(write.id, write);

  return batches.map((writes) => {
    const [written, adopted, repeated]: [StoredEvent[], StoredEvent[], Duplicate[]] = [[], [], []];
    for (const write of writes) {
      const original = originals.get(write.id)!.document.stored;
      const event = write.document.stored;
      const isResponsible = responsible.get(write.id) === write;
      if (!isOwn(write)) {
        const differs = isConflict(original, event, isSamePayload(original.event.data, event.event.data));
        repeated.push({ event, isSamePosition: false, differs, ...(write.first && { first: write.first }) });
        if (isResponsible) adopted.push(original);
      } else if (isResponsible) written.push(original);
      else repeated.push({ event, isSamePosition: true, differs: false });
    }
    return { written, repeated, ...(adopted.length > 0 && { adopted }) };
  });
}

function isSamePayload(a: EventData | undefined, b: EventData | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.protoType === b.protoType && Buffer.compare(a.bytes, b.bytes) === 0;
}
