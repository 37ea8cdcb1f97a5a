import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Attempt, OUTCOME_STATES } from "#core/deliveries/delivery.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Station_UnsuccessfulDeliverySchema } from "#gen/weir/v1/search_pb.ts";
import { type DeliveryFacts } from "#postgres/journey/deliveries.ts";
import { type UnsuccessfulDelivery } from "#postgres/journey/unsuccessful.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { toDeliveryMessage, withoutUrl } from "../deliveries/mappers.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Station } from "./stations.ts";

/** Keeps a journey with 100 deliveries of 20 attempts near 1 MB. GetDelivery returns the whole text. */
const MAX_TEXT_BYTES = 256;

/**
 * The stations that follow storing: the fan-out, the removed deliveries that did not succeed, and each delivery with
 * its attempts.
 *
 * @param showsText whether the caller may read what endpoints and pull clients said, and who those clients were.
 */
export function deliveryStations(
  { fanOut, deliveries, unsuccessful }: DeliveryFacts,
  showsText: boolean,
): Station[] {
  const stations = deliveries.map((delivery): Station => ({
    time: fromMicros(delivery.createdAt),
    station: { case: "delivery", value: toShortDelivery(delivery, showsText) },
  }));
  stations.unshift(...unsuccessful.map(unsuccessfulStation));
  if (fanOut === undefined) return stations;
  const value = { deliveryCount: fanOut.count };
  return [{ time: fromMicros(fanOut.time), station: { case: "fannedOut", value } }, ...stations];
}

/** A delivery with the text of its attempts shortened. Unless `showsText` is set, it has neither that text nor who pulled it. */
export function toShortDelivery(
  delivery: DeliveryFacts["deliveries"][number],
  showsText: boolean,
): ReturnType<typeof toDeliveryMessage> {
  const shown = (text: string | undefined): string | undefined =>
    showsText && text !== undefined ? truncateText(text, MAX_TEXT_BYTES) : undefined;
  const shorten = (attempt: Attempt): Attempt => ({
    ...attempt,
    responsePreview: shown(attempt.responsePreview),
    location: shown(attempt.location),
    error: shown(attempt.error),
    ...(!showsText && { consumer: undefined, consumerVersion: undefined, principal: undefined }),
  });
  return toDeliveryMessage(delivery, withoutUrl(delivery, delivery.attempts).map(shorten));
}

/** What is left of a delivery that retention has removed. */
export function toUnsuccessfulMessage({
  subscriptionId,
  outcome,
}: UnsuccessfulDelivery): MessageInitShape<typeof Station_UnsuccessfulDeliverySchema> {
  return {
    subscription: formatSubscriptionName(subscriptionId),
    state: DeliveryState[OUTCOME_STATES[outcome]],
    failureReason: outcome === "COALESCED" ? "" : outcome,
  };
}

function unsuccessfulStation(delivery: UnsuccessfulDelivery): Station {
  const value = toUnsuccessfulMessage(delivery);
  return { time: fromMicros(delivery.finishedAt), station: { case: "unsuccessfulDelivery", value } };
}
