import { createRegistry, type JsonValue, type Message, toJson } from "@bufbuild/protobuf";
import { file_weir_v1_delivery } from "../gen/weir/v1/delivery_pb.ts";
import { file_weir_v1_subscription } from "../gen/weir/v1/subscription_pb.ts";

/**
 * Converts a message of SubscriptionService or DeliveryService to the JSON that the API uses, with default values
 * included. Throws a TypeError for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  const schema = createRegistry(file_weir_v1_subscription, file_weir_v1_delivery).getMessage(
    message.$typeName,
  );
  if (schema === undefined)
    throw new TypeError(`${message.$typeName} is not a subscription or delivery message`);
  return toJson(schema, message, { alwaysEmitImplicit: true });
}
