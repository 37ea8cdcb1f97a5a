import { formatAcceptTime } from "#core/accept-time.ts";
import { formatEventName } from "#core/event-name.ts";

import { type Acceptance } from "../rpc/mappers.ts";

/**
 * The protobuf JSON of an accepted event's Receipt. It equals `toJson` of `toReceipt`, at a quarter of the cost. Like
 * that, it omits zeros, once it is stringified.
 */
export function receiptJson({
  event,
  partitionKey,
  position,
  acceptTime,
}: Omit<Acceptance, "reached">): object {
  const { topic, partition, offset } = position;
  return {
    name: formatEventName(event.source, event.id),
    partitionKey,
    position: {
      topic,
      partition: partition === 0 ? undefined : partition,
      offset: offset === 0n ? undefined : String(offset),
    },
    stage: "STAGE_ACCEPTED",
    acceptTime: formatAcceptTime(acceptTime).replace(".000Z", "Z"),
  };
}
