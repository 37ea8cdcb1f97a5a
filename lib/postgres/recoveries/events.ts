import { type DeliveryState } from "#core/deliveries/delivery.ts";
import { type StoredEvent } from "#core/event.ts";
import { type EventRef } from "#core/store/steps.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { isVisible, type FullVisibility } from "#core/tenants/visibility.ts";

import { encodeArray, encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { INFINITE_MICROS } from "../db/encoding/columns.ts";
import { type Tx } from "../db/tx.ts";
import { isDeliveryOf } from "../schema/delivery-lookups.ts";
import { eventHash } from "../schema/keys.ts";
import { type RecoveryRow } from "./store.ts";

/** The most rows in one step of a recovery. */
export const STEP_ROWS = 1_000;
/**
 * The most rows in a step of a cancellation, and in most steps of a tenant's recovery. A small step delays the worker's
 * other work only briefly. It also limits how far a tenant overdraws its write budget, which is charged after the step:
 * queuing 250 deliveries costs about 19 seconds of the default budget.
 */
export const SMALL_STEP_ROWS = 250;

/** An event that a recovery can queue. */
export interface Recoverable {
  readonly stored: StoredEvent;
  /** Its delivery, if it has one. */
  readonly existing: { readonly id: bigint; readonly state: DeliveryState } | undefined;
}

// LIMIT keeps the subquery a lookup by index, whatever the planner estimates.
const DELIVERIES = `
select nth::int, id, state from unnest($2::timestamptz[], $3::uuid[]) with ordinality as wanted (time, hash, nth)
left join lateral (
  select id, state, finished_at from delivery.delivery where ${isDeliveryOf("wanted.time", "hash", "$1")} limit 1
) as found on true
where id is null or $4 and state in ('DELIVERED', 'FAILED') and finished_at <= $5::timestamptz order by nth`;

/**
 * Loads those events that are stored, not erased, visible, and have no delivery for the subscription, in the order given. In the mode
 * ALL, it also loads those whose delivery was delivered or has failed, unless that happened after the plan.
 */
export async function loadRecoverable<T extends EventRef>(
  tx: Tx,
  store: EventWriter<Tx>,
  {
    subscription,
    mode,
    snapshotAt,
    visibility,
  }: Pick<RecoveryRow, "subscription" | "mode" | "snapshotAt"> & { readonly visibility: FullVisibility },
  refs: readonly T[],
): Promise<readonly (T & Recoverable)[]> {
  const times = refs.map(({ occurredAt }) => occurredAt);
  const { rows } = await tx.query<{ nth: number; id: string | null; state: DeliveryState }>({
    text: DELIVERIES,
    values: [
      subscription,
      encodeArray("timestamptz", times),
      refs.map(({ source, eventId: id }) => eventHash({ source, id })),
      mode === "ALL",
      encodeTimestamptz(snapshotAt ?? INFINITE_MICROS),
    ],
  });
  const found = rows.map(({ nth, id, state }) => ({
    ...refs[nth - 1]!,
    existing: id === null ? undefined : { id: BigInt(id), state },
  }));
  const events = await store.fetch(tx, found);
  return events.flatMap((stored, index) =>
    isReadable(stored, visibility) ? { ...found[index]!, stored } : [],
  );
}

/** Whether an event is stored, not erased, and visible. */
export function isReadable(
  stored: StoredEvent | undefined,
  visibility: FullVisibility,
): stored is StoredEvent {
  return stored !== undefined && stored.eraseTime === undefined && isVisible(stored.event, visibility);
}
