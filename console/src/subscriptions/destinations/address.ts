import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";

/** Where Weir sends a subscription's deliveries, if it sends them. It is apart from `kinds.ts`, which loads every kind's form. */
export function pushAddressOf({ destination }: Subscription): string | undefined {
  switch (destination.case) {
    case "webhook":
      return destination.value.url;
    case "sqs":
      return destination.value.queueUrl;
    case "pull":
    case undefined:
      return undefined;
  }
}
