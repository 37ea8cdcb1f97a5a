import { type Attempt, OUTCOME_STATES } from "#core/deliveries/delivery.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type DeliveryFacts } from "#postgres/journey/deliveries.ts";
import { type UnsuccessfulDelivery } from "#postgres/journey/unsuccessful.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { toDeliveryMessage } from "../deliveries/mappers.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Station } from "./stations.ts";

/** Keeps a journey with 100 deliveries of 20 attempts near 1 MB. GetDelivery returns the whole text. */
const MAX_TEXT_BYTES = 256;

/**
 * The stations that follow storing: the fan-out, the removed deliveries that did not succeed, and each delivery with
 * its attempts.
 *
 * @param showsText whether the caller may read what endpoints and pull clients said.
 */
export function deliveryStations(
  { fanOut, deliveries, unsuccessful }: DeliveryFacts,
  showsText: boolean,
): Station[] {
  const shown = (text: string | undefined): string | undefined =>
    showsText && text !== undefined ? truncateText(text, MAX_TEXT_BYTES) : undefined;
  const shorten = (attempt: Attempt): Attempt => ({
    ...attempt,
    responsePreview: shown(attempt.responsePreview),
    location: shown(attempt.location),
    error: shown(attempt.error),
  });
  const stations = deliveries.map((delivery): Station => ({
    time: fromMicros(delivery.createdAt),
    station: { case: "delivery", value: toDeliveryMessage(delivery, delivery.attempts.map(shorten)) },
  }));
  stations.unshift(...unsuccessful.map(unsuccessfulStation));
  if (fanOut === undefined) return stations;
  const value = { deliveryCount: fanOut.count };
  return [{ time: fromMicros(fanOut.time), station: { case: "fannedOut", value } }, ...stations];
}

function unsuccessfulStation({ subscriptionId, outcome, finishedAt }: UnsuccessfulDelivery): Station {
  const value = {
    subscription: formatSubscriptionName(subscriptionId),
    state: DeliveryState[OUTCOME_STATES[outcome]],
    failureReason: outcome === "COALESCED" ? "" : outcome,
  };
  return { time: fromMicros(finishedAt), station: { case: "unsuccessfulDelivery", value } };
}
