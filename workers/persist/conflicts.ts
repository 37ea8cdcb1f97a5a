import { formatEventName } from "#core/event-name.ts";
import { type StoredEvent } from "#core/event.ts";
import { deriveKey, idempotencyKeyOf } from "#core/idempotency-key.ts";
import { type FullKey } from "#core/store/writer.ts";
import { withNewId } from "#event-log/dead-letters/conflicts.ts";
import { type ApplyList } from "#postgres/erasures/list.ts";

/**
 * Creates the check that says which conflicts become dead letters. All do, except a copy of a conflict that was erased,
 * whose content must not come back (invariant 17).
 */
export function createConflictCheck(
  applyErasures: ApplyList,
): (conflicts: readonly StoredEvent[]) => Promise<readonly boolean[]> {
  return async (conflicts) => {
    // A copy that 0.5.0 made a dead letter of is listed under the id that leaves the query out.
    const erasedAs = (idCoversKept: boolean) =>
      applyErasures(conflicts.map((each) => withNewId(each, { idCoversKept })));
    const lists = [await erasedAs(true), await erasedAs(false)];
    return conflicts.map((_, index) => lists.every((list) => list[index]!.eraseTime === undefined));
  };
}

/**
 * Returns the detail of a conflict's dead letter.
 *
 * @param first the stored event, if the conflict has its idempotency key and another id or time.
 */
export function describeConflict(conflict: StoredEvent, first: FullKey | undefined): string {
  const { source, id } = conflict.event;
  const shared = first === undefined ? "source, id and time" : "idempotency key";
  return (
    `A different event with the same ${shared} is already stored: ${formatEventName(source, first?.eventId ?? id)}. ` +
    (first === undefined ? "" : explainKey(conflict)) +
    `A replay stores this one with the id ${JSON.stringify(withNewId(conflict, { idCoversKept: true }).event.id)}.`
  );
}

/** Says where a key comes from, unless its producer chose it. */
function explainKey({ event, hasCopiedKey }: StoredEvent): string {
  if (hasCopiedKey)
    return (
      "The key was copied from that event, as in an export, but this one has another time or id. " +
      "To send it as a separate event, leave out the extension weiridempotencykey. "
    );
  if (idempotencyKeyOf(event) !== deriveKey(event.type, event.subject, event.id)) return "";
  return (
    "The key comes from the event's type, subject and id. If these are separate events, leave the id out when you publish them. " +
    "If this is a retry with an extension that changes in each attempt, resolve it instead of replaying it, and give such events an idempotency key. "
  );
}
