import { isDeepStrictEqual } from "node:util";

import { type StoredEvent } from "#core/event.ts";
import { type Duplicate, type Written } from "#core/store/writer.ts";

import { type Write } from "../bulk.ts";
import { isSameRecord, type Original } from "./originals.ts";

/**
 * Returns the outcome of each batch. One write answers for each original that is not committed, and so gets its
 * deliveries created: the first that is its own record, or else the first duplicate, which adopts it.
 */
export function outcomesOf(
  batches: readonly (readonly Write[])[],
  originals: ReadonlyMap<string, Original>,
): readonly Written[] {
  const isOwn = ({ id, document }: Write): boolean => isSameRecord(originals.get(id)!.document, document);
  const uncommitted = batches.flat().filter(({ id }) => !originals.get(id)!.isCommitted);
  const responsible = new Map<string, Write>();
  for (const write of [...uncommitted.filter(isOwn), ...uncommitted])
    if (!responsible.has(write.id)) responsible.set(write.id, write);

  return batches.map((writes) => {
    const [written, adopted, repeated]: [StoredEvent[], StoredEvent[], Duplicate[]] = [[], [], []];
    for (const write of writes) {
      const original = originals.get(write.id)!.document.stored;
      const event = write.document.stored;
      const isResponsible = responsible.get(write.id) === write;
      if (!isOwn(write)) {
        repeated.push({ event, isSamePosition: false, differs: differ(original, event) });
        if (isResponsible) adopted.push(original);
      } else if (isResponsible) written.push(original);
      else repeated.push({ event, isSamePosition: true, differs: false });
    }
    return { written, repeated, ...(adopted.length > 0 && { adopted }) };
  });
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
