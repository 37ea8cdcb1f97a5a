import { type Attempt } from "#core/deliveries/delivery.ts";
import { type DeliveryFacts } from "#postgres/journey/deliveries.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { toDeliveryMessage } from "../deliveries/mappers.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Station } from "./stations.ts";

/** Keeps a journey with 100 deliveries of 20 attempts near 1 MB. GetDelivery returns the whole text. */
const MAX_TEXT_BYTES = 256;

/**
 * The stations that follow storing: the fan-out, then each delivery with its attempts.
 *
 * @param showsText whether the caller may read what endpoints and pull clients said.
 */
export function deliveryStations({ fanOut, deliveries }: DeliveryFacts, showsText: boolean): Station[] {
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
  if (fanOut === undefined) return stations;
  const value = { deliveryCount: fanOut.count };
  return [{ time: fromMicros(fanOut.time), station: { case: "fannedOut", value } }, ...stations];
}
