import { hash } from "node:crypto";

/**
 * The `webhook-id` of an event for a subscription. It is the same for every retry and recovery, with any kind of destination.
 *
 * @param occurredAt the event's time as stored, in microseconds since 1970.
 */
export function webhookId(subscriptionUid: string, source: string, id: string, occurredAt: bigint): string {
  return `msg_${hash("sha256", `${subscriptionUid}\0${source}\0${id}\0${occurredAt}`, "hex").slice(0, 32)}`;
}
