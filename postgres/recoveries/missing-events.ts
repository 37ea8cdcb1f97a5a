import { type StoredEvent } from "#core/event.ts";
import { type EventWriter, type FullKey } from "#core/store/writer.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { eventHash } from "../deliveries/keys.ts";

/** The key of an event, with the size of its payload. */
export interface EventRef extends FullKey {
  readonly dataSize: number;
}

/** The most rows in one step of a recovery. */
export const STEP_ROWS = 1_000;
/** A step ends with the event that brings its payloads to this size. */
const STEP_BYTES = 8 * 1024 * 1024;

// OFFSET keeps the subquery a lookup by index, whatever the planner estimates.
const WITHOUT_DELIVERY = `
select nth::int from unnest($2::timestamptz[], $3::uuid[]) with ordinality as wanted (time, hash, nth)
where not exists (
  select from delivery.delivery where occurred_at = wanted.time and event_hash = hash and subscription = $1 offset 0)
order by nth`;

/** The first of `refs` whose payloads fit into one step; at least one. */
export function withinStep<T extends EventRef>(refs: readonly T[]): readonly T[] {
  let bytes = 0;
  const last = refs.findIndex(({ dataSize }) => (bytes += dataSize) >= STEP_BYTES);
  return last === -1 ? refs : refs.slice(0, last + 1);
}

/** Loads those events that are still stored and have no delivery for the subscription, in the order given. */
export async function loadMissing<T extends EventRef>(
  tx: Tx,
  store: EventWriter<Tx>,
  subscription: number,
  refs: readonly T[],
): Promise<readonly (T & { readonly stored: StoredEvent })[]> {
  const times = refs.map(({ occurredAt }) => occurredAt);
  const { rows } = await tx.query<{ readonly nth: number }>({
    text: WITHOUT_DELIVERY,
    values: [
      subscription,
      encodeArray("timestamptz", times),
      refs.map(({ source, eventId: id }) => eventHash({ source, id })),
    ],
  });
  const missing = rows.map(({ nth }) => refs[nth - 1]!);
  const events = await store.fetch(tx, missing);
  return events.flatMap((stored, index) => (stored === undefined ? [] : { ...missing[index]!, stored }));
}
