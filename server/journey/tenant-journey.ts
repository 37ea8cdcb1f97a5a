import { type MessageInitShape } from "@bufbuild/protobuf";
import { occurredAt } from "#core/event-time.ts";
import { type EventKey, type EventLookup } from "#core/store/lookup.ts";
import { type TenantVisibility } from "#core/tenants/visibility.ts";
import { type GetEventJourneyResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { deliveriesOf } from "#postgres/journey/deliveries.ts";
import { MAX_ROWS } from "#postgres/journey/facts.ts";
import { findKeptEvent } from "#postgres/retention/kept-events.ts";
import { fromMicros, fromMillis, shownTo, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { deliveryStations } from "./delivery-stations.ts";

/**
 * Returns the journey of a stored event as its tenant sees it, or undefined if the tenant sees no such event. It asks
 * neither outboxes, the log, duplicates nor dead letters, because what they hold under a name can be anyone's.
 */
export async function tenantJourney(
  { database, store }: { readonly database: Database; readonly store: EventLookup },
  { source, id, time }: EventKey,
  visibility: TenantVisibility,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof GetEventJourneyResponseSchema> | undefined> {
  const named = await store.findByName({ source, id }, MAX_ROWS + 2, visibility, signal);
  const [record] =
    time === undefined ? named : await store.findByName({ source, id, time }, 1, visibility, signal);
  if (record === undefined) return keptEventJourney(database, { source, id, time }, visibility, signal);
  const { event, eventTime, storedAt } = record;
  const deliveries = await deliveriesOf(database, { source, id, time: eventTime }, visibility, signal);
  const others = named.map((each) => each.eventTime).filter((each) => each !== eventTime);
  return {
    event: shownTo(visibility, toEventMessage(event)),
    stations: [
      { time: fromMillis(event.acceptTime), station: { case: "accepted", value: {} } },
      { time: fromMicros(storedAt), station: { case: "stored", value: {} } },
      ...deliveryStations(deliveries, true),
      ...(event.eraseTime === undefined
        ? []
        : [{ time: fromMillis(event.eraseTime), station: { case: "erased", value: {} } } as const]),
    ],
    otherTimes: others
      .slice(0, MAX_ROWS)
      .toSorted((a, b) => (a < b ? -1 : 1))
      .map(fromMicros),
    truncated: others.length > MAX_ROWS || deliveries.truncated,
  };
}

async function keptEventJourney(
  database: Database,
  key: EventKey,
  visibility: TenantVisibility,
  signal: AbortSignal,
): ReturnType<typeof tenantJourney> {
  const kept = await findKeptEvent(database, key, visibility, signal);
  if (kept === undefined) return undefined;
  const deliveries = await deliveriesOf(database, { ...key, time: occurredAt(kept) }, visibility, signal);
  const view = viewOf(kept);
  return {
    event: shownTo(visibility, toEventMessage({ ...view, event: { ...view.event, data: undefined } })),
    stations: [
      { time: fromMillis(kept.acceptTime), station: { case: "accepted", value: {} } },
      { station: { case: "expired", value: { held: true } } },
      ...deliveryStations(deliveries, true),
    ],
    truncated: deliveries.truncated,
  };
}
