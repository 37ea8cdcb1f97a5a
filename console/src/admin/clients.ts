import { createClient } from "@connectrpc/connect";

import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { transport } from "../api/client.ts";

/** Clients for actions. Reads use queries instead, so that they refresh. */
export const api = {
  consumers: createClient(ConsumerAdminService, transport),
  deadLetters: createClient(DeadLetterAdminService, transport),
  deliveries: createClient(DeliveryService, transport),
  outboxes: createClient(OutboxAdminService, transport),
  subscriptions: createClient(SubscriptionService, transport),
};

/** Query options for what an operator watches while it changes. */
export const LIVE = { refetchInterval: 3000 } as const;
