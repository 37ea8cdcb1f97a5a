import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

const WHY_EXPIRED =
  "Its next attempt would have come later than its subscription's maximum age allows, or than Weir keeps any delivery waiting.";

/** What {@link notesOn} needs. A delivery that retention has removed has only a state and a reason. */
export type NotedDelivery = Pick<Delivery, "state" | "failureReason"> & Partial<Omit<Delivery, "$typeName">>;

/** Whether the receiver has the event, or a later one that replaced it. */
export function isReceived({ state }: Pick<Delivery, "state">): boolean {
  return state === DeliveryState.DELIVERED || state === DeliveryState.COALESCED;
}

/** What the CLI and the console say of a delivery that has not been received: why not, and what a retry would do. */
export function notesOn(delivery: NotedDelivery): string[] {
  if (isReceived(delivery)) return [];
  const { failureReason, waitingFor = "", retryEffect = "", canRetry, cancelledScheduleTime } = delivery;
  return [
    failureReason === "EXPIRED" ? WHY_EXPIRED : waitingFor,
    retryEffect,
    canRetry && cancelledScheduleTime ? "Undoing the cancellation keeps its time instead." : "",
  ].filter((note) => note !== "");
}
