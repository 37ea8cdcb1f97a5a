import { ownerOf } from "#core/subscriptions/name.ts";

import { type Tx } from "../db/tx.ts";
import { type DeliveryUpdate, type QueueUpdates } from "./updates.ts";

/** A delivery keeps this many of its latest attempts. A tenant's delivery keeps its first attempt and the latest 99. */
export const MAX_ATTEMPTS_KEPT = 100;
/** Besides the first, this many of the latest attempts of a tenant's delivery keep their text. */
const ATTEMPTS_WITH_TEXT = 5;

// This reads only a delivery's latest 200 attempts. Older versions of Weir kept every attempt, and such a
// history shrinks by about 100 with each new attempt, instead of in one long statement.
const TRIM = `
with ranked as materialized (
  select latest.*, is_tenants, is_tenants and time = first_time as is_kept
  from unnest($1::int8[], $2::bool[]) as given (id, is_tenants),
    lateral (select min(time) as first_time from delivery.attempt where delivery = id) as first,
    lateral (
      select ctid as address, time, row_number() over (order by time desc) as nth,
        num_nonnulls(response_preview, location, error) > 0 as has_text
      from delivery.attempt where delivery = id order by time desc limit ${2 * MAX_ATTEMPTS_KEPT}
    ) as latest
), removed as (
  delete from delivery.attempt where ctid = any(array(
    select address from ranked where not is_kept and nth > ${MAX_ATTEMPTS_KEPT} - is_tenants::int))
)
update delivery.attempt set response_preview = null, location = null, error = null, text_removed = true
where ctid = any(array(
  select address from ranked
  where is_tenants and has_text and not is_kept and nth > ${ATTEMPTS_WITH_TEXT} and nth < ${MAX_ATTEMPTS_KEPT}))`;

/**
 * Whether an update has an attempt that may not be its delivery's first. An attempt that is not counted, such
 * as a 410, can leave the delivery looking new, so it is always taken for a repeat.
 */
export function mayRepeat({ delivery, transition, attempt }: DeliveryUpdate): boolean {
  return (
    attempt !== undefined &&
    (delivery.state === "RETRYING" || delivery.attemptCount > 0 || transition.attemptCount === 0)
  );
}

/**
 * Removes the attempts, and the texts of attempts, that these updates have made too old. Counts and statistics are kept
 * elsewhere, and do not change. It runs no statement for first attempts.
 */
export function trimAttempts(tx: Tx, queues: readonly QueueUpdates[]): void {
  const isTenants = new Map(
    queues.flatMap(({ subscription, updates }) =>
      updates
        .filter(mayRepeat)
        .map(({ delivery }) => [delivery.id, ownerOf(subscription.id) !== undefined] as const),
    ),
  );
  if (isTenants.size > 0) tx.defer({ text: TRIM, values: [[...isTenants.keys()], [...isTenants.values()]] });
}
