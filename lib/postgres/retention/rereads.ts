import { type StoredEvent } from "#core/event.ts";
import { type Duplicate, type EventBatch } from "#core/store/writer.ts";
import { HOUR_MS } from "#core/time-units.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { expiredWithin } from "./expired-ranges.ts";

/** Records that must not be offered to the store again, each with the outcome that it keeps. */
export type PastOutcomes = ReadonlyMap<StoredEvent, Omit<Duplicate, "event">>;

/** Half of the shortest retention, which leaves room for a worker's clock to be behind. */
const MIN_EXPIRED_AGE_MS = 12 * HOUR_MS;

const RANGE = { topic: "$1", partition: "$2", logSince: "$3", from: "$4::int8", to: "$5::int8" };

const PAST_OUTCOMES = `
select wanted as "offset", null as differs from unnest($6::int8[]) as wanted where wanted <@ ${expiredWithin(RANGE)}
union all
select "offset", differs from events.duplicate
where topic = $1 and partition = $2 and "offset" >= $4 and "offset" < $5 and recorded_at >= $3::timestamptz`;

/**
 * Finds the records whose event has expired, or was a duplicate of one that may have. The store no longer knows those
 * events, so it would store them again, and they would be delivered again.
 *
 * Runs no statement for a batch of recent events that is read for the first time. Old events are always checked, because
 * a group whose checkpoints were cleared does not know that it reads them again.
 */
export async function findPastOutcomes(
  db: Pick<Tx, "query">,
  batches: readonly (Pick<EventBatch, "events" | "logSince"> & { readonly isReread: boolean })[],
): Promise<PastOutcomes> {
  const past = new Map<StoredEvent, Omit<Duplicate, "event">>();
  for (const { events, logSince, isReread } of batches) {
    if (events.length === 0 || !(isReread || hasOldEvents(events))) continue;
    const { topic, partition } = events[0]!.position;
    const offsets = events.map(({ position }) => position.offset);
    const { rows } = await db.query<{ offset: string; differs: boolean | null }>({
      name: "rereads.past-outcomes",
      text: PAST_OUTCOMES,
      values: [topic, partition, logSince, offsets[0], offsets.at(-1)! + 1n, encodeArray("int8", offsets)],
    });
    const found = new Map(rows.map(({ offset, differs }) => [BigInt(offset), differs]));
    for (const event of events) {
      const differs = found.get(event.position.offset);
      if (differs !== undefined)
        past.set(event, { isSamePosition: differs === null, differs: differs === true });
    }
  }
  return past;
}

/** Whether any of the events is old enough to have been stored before and to have expired. */
export function hasOldEvents(events: readonly StoredEvent[]): boolean {
  const recent = Date.now() - MIN_EXPIRED_AGE_MS;
  return events.some(
    ({ event: { time }, acceptTime }) => (time === undefined ? acceptTime : time.seconds * 1_000) < recent,
  );
}
