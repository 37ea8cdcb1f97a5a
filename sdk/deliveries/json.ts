import { type JsonValue, type Message } from "@bufbuild/protobuf";
import { file_weir_v1_delivery } from "../gen/weir/v1/delivery_pb.ts";
import { file_weir_v1_subscription } from "../gen/weir/v1/subscription_pb.ts";
import { messageToJson } from "../rpc/json.ts";

/**
 * Converts a message of SubscriptionService or DeliveryService to the JSON that the API uses, with default values
 * included. Throws a TypeError for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  return messageToJson(
    message,
    [file_weir_v1_subscription, file_weir_v1_delivery],
    "a subscription or delivery message",
  );
}
