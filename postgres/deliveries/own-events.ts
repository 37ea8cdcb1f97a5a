import { WEIR_SOURCE } from "#core/deliveries/change-events.ts";
import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { type Tx } from "../db/tx.ts";
import { type DeliveryUpdate } from "./transitions.ts";

// The failed deliveries of Weir's own events are not reported. A report is such an event, so reports would never end.

/** Whether an update's event counts as one of Weir's own. Anyone can send its source, so only `isUserEvent` is certain. */
export function mayBeOwnEvent({ delivery, isUserEvent }: DeliveryUpdate): boolean {
  return delivery.source === WEIR_SOURCE && isUserEvent !== true;
}

/**
 * Sets `isUserEvent` on the failures that need it, for a caller that has not read the events. It finds no event that has
 * expired or is in a store without a join.
 */
export async function markUserEvents(
  tx: Tx,
  { join }: Pick<EventWriter<Tx>, "join">,
  updates: readonly DeliveryUpdate[],
): Promise<readonly DeliveryUpdate[]> {
  const doubtful = updates.filter((update) => update.transition.state === "FAILED" && mayBeOwnEvent(update));
  if (join === undefined || doubtful.length === 0) return updates;
  const event = join.byKey({
    time: "delivery.occurred_at",
    source: "delivery.source",
    id: "delivery.event_id",
  });
  const { rows } = await tx.query<{ id: string }>({
    text: `select delivery.id from delivery.delivery cross join lateral (${event}) as event
      where delivery.id = any($1::int8[]) and event.principal <> $2`,
    values: [doubtful.map(({ delivery }) => delivery.id), WEIR_PRINCIPAL],
  });
  const ofUsers = new Set(rows.map(({ id }) => BigInt(id)));
  return updates.map((update) =>
    ofUsers.has(update.delivery.id) ? { ...update, isUserEvent: true } : update,
  );
}
