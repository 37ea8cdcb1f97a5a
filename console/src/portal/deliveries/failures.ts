import { type Delivery } from "#gen/weir/v1/delivery_pb.ts";

const EXPLANATIONS = new Map([
  ["", ""],
  ["REJECTED", "The request was rejected, so we did not retry it."],
  ["RETRIES_EXHAUSTED", "Every attempt failed, so we stopped retrying."],
  ["EXPIRED", "It could not be delivered in time, so we stopped retrying."],
  ["EVENT_ERASED", "The event was erased."],
  ["EVENT_REMOVED", "The event is no longer stored."],
  ["EVENT_ERASED", "The event's data was erased."],
  ["TYPE_NOT_PUBLIC", "We stopped offering this event type."],
  ["SUBSCRIPTION_DELETED", "The endpoint was deleted."],
]);

/** Why a delivery ended without success, or "" if it did not. */
export function explainFailure({ failureReason }: Delivery): string {
  return EXPLANATIONS.get(failureReason) ?? "The delivery was cancelled.";
}
