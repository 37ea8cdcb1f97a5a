import { type StoredEvent } from "#core/event.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { eventHash } from "../deliveries/keys.ts";
import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../store/event-row.ts";

/** The primary key of an event, with the size of its payload. */
export interface EventRef {
  readonly occurredAt: bigint;
  readonly source: string;
  readonly eventId: string;
  readonly dataSize: number;
}

/** The most rows in one step of a recovery. */
export const STEP_ROWS = 1_000;
/** A step ends with the event that brings its payloads to this size. */
const STEP_BYTES = 8 * 1024 * 1024;

// LIMIT keeps each subquery a lookup by index, whatever the planner estimates.
const WITHOUT_DELIVERY = `
select nth::int, event.*
from unnest($2::timestamptz[], $3::text[], $4::text[], $5::uuid[]) with ordinality as wanted (time, event_source, event_id, hash, nth)
cross join lateral (
  select ${EVENT_COLUMNS} from events.event
  where occurred_at = wanted.time and source = event_source and id = wanted.event_id and not exists (
    select from delivery.delivery where occurred_at = wanted.time and event_hash = hash and subscription = $1)
  limit 1
) as event`;

/** The first of `refs` whose payloads fit into one step; at least one. */
export function withinStep<T extends EventRef>(refs: readonly T[]): readonly T[] {
  let bytes = 0;
  const last = refs.findIndex(({ dataSize }) => (bytes += dataSize) >= STEP_BYTES);
  return last === -1 ? refs : refs.slice(0, last + 1);
}

/** Loads those events that are still stored and have no delivery for the subscription, in the order given. */
export async function loadMissing<T extends EventRef>(
  tx: Tx,
  subscription: number,
  refs: readonly T[],
): Promise<readonly (T & { readonly stored: StoredEvent })[]> {
  const times = refs.map(({ occurredAt }) => occurredAt);
  const { rows } = await tx.query<EventRow & { readonly nth: number }>({
    text: WITHOUT_DELIVERY,
    values: [
      subscription,
      encodeArray("timestamptz", times),
      refs.map(({ source }) => source),
      refs.map(({ eventId }) => eventId),
      refs.map(({ source, eventId: id }) => eventHash({ source, id })),
    ],
  });
  return rows
    .toSorted((a, b) => a.nth - b.nth)
    .map((row) => ({ ...refs[row.nth - 1]!, stored: toStoredEvent(row) }));
}
