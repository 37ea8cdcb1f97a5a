import { deadLetterItem, type ErasedItem, eventItem } from "#core/erasures/erasure.ts";
import { formatEventName } from "#core/event-name.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findItems } from "#postgres/erasures/list.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { type Facts, type JourneyTarget } from "./facts.ts";
import { type Station } from "./stations.ts";

/**
 * Returns when and by whom an event or one of its dead letters was erased, if it was.
 *
 * @param logged the event as it was read from the log, which still has its content.
 */
export async function findErasure(
  db: Database,
  { source, id, time }: JourneyTarget,
  { stored, deadLetters }: Facts,
  logged: StoredEvent | undefined,
  signal: AbortSignal,
): Promise<ErasedItem | undefined> {
  const [row] = stored.values();
  if (row !== undefined && row.event.eraseTime === undefined) return undefined;
  const event = row?.event ?? logged;
  const named = time === undefined ? [] : [{ name: formatEventName(source, id), time, isTimeless: false }];
  const items = [
    ...(event === undefined ? named : [eventItem(event)]),
    ...Array.from(deadLetters.values(), ({ deadLetter, recordTime }) =>
      deadLetterItem({ ...deadLetter, recordTime }),
    ),
  ];
  const found = await findItems(db, items, signal).catch((error: unknown) => {
    throw toReadError(error) ?? error;
  });
  return found.find((item) => item !== undefined);
}

/** The station of an erasure. */
export function erasedStation({ erasedAt, erasedBy }: ErasedItem): Station {
  return { time: fromMicros(erasedAt), station: { case: "erased", value: { principal: erasedBy } } };
}
