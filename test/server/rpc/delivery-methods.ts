import { expect } from "vitest";

/** A method's request and the expected response, both as JSON. */
export type MethodCase = readonly [message: object | (() => object), response: object];

const [QUEUE, HOOK, SCRATCH] = ["queue", "hook", "scratch"].map((id) => `subscriptions/${id}`);
const DELIVERY = `${QUEUE}/deliveries/1`;
const RECOVERY = `${QUEUE}/recoveries/1`;
const RANGE = { subscription: QUEUE, since: "2020-01-01T00:00:00Z", mode: "RECOVERY_MODE_FAILED" };
const ENDED_LEASE: MethodCase = [{ subscription: QUEUE, ackIds: ["1-1"] }, { expiredAckIds: ["1-1"] }];

/** The calls that create what {@link DELIVERY_METHODS} needs. Make them before the first event from `source`. */
export function deliverySetup(
  source: string,
  url: string,
): readonly (readonly [method: string, message: object])[] {
  const create = "weir.v1.SubscriptionService/CreateSubscription";
  return [
    [create, { subscriptionId: "queue", subscription: { filter: `source = "${source}"`, pull: {} } }],
    [create, { subscriptionId: "hook", subscription: { filter: 'type = "none"', webhook: { url } } }],
    ["weir.v1.DeliveryService/RecoverDeliveries", { ...RANGE, dryRun: false }],
  ];
}

/** The methods of SubscriptionService and DeliveryService, in an order that can be repeated. No worker may deliver. */
export const DELIVERY_METHODS: Readonly<Record<string, MethodCase>> = {
  "weir.v1.SubscriptionService/CreateSubscription": [
    { subscriptionId: "scratch", subscription: { filter: 'type = "none"', pull: {} } },
    { subscription: { name: SCRATCH, state: "SUBSCRIPTION_STATE_ACTIVE" } },
  ],
  "weir.v1.SubscriptionService/GetSubscription": [
    { name: SCRATCH },
    { subscription: { filter: 'type = "none"' } },
  ],
  "weir.v1.SubscriptionService/ListSubscriptions": [
    {},
    { subscriptions: [{ name: HOOK }, { name: QUEUE }, { name: SCRATCH }] },
  ],
  "weir.v1.SubscriptionService/GetSubscriptionStats": [{ name: HOOK }, { interval: "900s" }],
  "weir.v1.SubscriptionService/UpdateSubscription": [
    { subscription: { name: SCRATCH, description: "changed" }, updateMask: "description" },
    { subscription: { description: "changed" } },
  ],
  "weir.v1.SubscriptionService/ValidateSubscriptionUpdate": [
    { subscription: { name: SCRATCH, description: "checked" }, updateMask: "description" },
    { subscription: { description: "checked" } },
  ],
  "weir.v1.SubscriptionService/PauseSubscription": [
    { name: SCRATCH },
    { subscription: { state: "SUBSCRIPTION_STATE_PAUSED" } },
  ],
  "weir.v1.SubscriptionService/ResumeSubscription": [
    { name: SCRATCH },
    { subscription: { state: "SUBSCRIPTION_STATE_ACTIVE" } },
  ],
  "weir.v1.SubscriptionService/DeleteSubscription": [{ name: SCRATCH }, {}],
  "weir.v1.SubscriptionService/RotateSecret": [
    { name: HOOK, overlap: "0s" },
    { secret: expect.stringMatching(/^whsec_/) as string },
  ],
  "weir.v1.SubscriptionService/TestSubscription": [{ name: HOOK }, { attempt: { httpStatus: 200 } }],
  "weir.v1.SubscriptionService/PreviewWebhook": [
    { webhook: { format: "WEBHOOK_FORMAT_TEMPLATE", template: '"${type}"' } },
    { body: '"weir.subscription.test"' },
  ],
  "weir.v1.DeliveryService/ListDeliveries": [
    { parent: "subscriptions/-" },
    { deliveries: [{ name: DELIVERY }] },
  ],
  "weir.v1.DeliveryService/GetDelivery": [{ name: DELIVERY }, { delivery: { name: DELIVERY } }],
  "weir.v1.DeliveryService/ExplainDelivery": [
    { subscription: HOOK, event: "events/%2Fbuf-curl:1" },
    { reason: "NO_DELIVERY_REASON_OTHER_TYPE" },
  ],
  "weir.v1.DeliveryService/RetryDelivery": [
    { name: DELIVERY },
    { delivery: { state: "DELIVERY_STATE_PENDING" } },
  ],
  "weir.v1.DeliveryService/PullDeliveries": [
    { subscription: QUEUE },
    { deliveries: [{ name: DELIVERY, event: { cloudEvent: { textData: "12345" } } }] },
  ],
  "weir.v1.DeliveryService/ReportConsumer": [{ subscription: QUEUE, consumer: "a", stopped: true }, {}],
  "weir.v1.DeliveryService/ExtendLeases": ENDED_LEASE,
  "weir.v1.DeliveryService/NackDeliveries": ENDED_LEASE,
  "weir.v1.DeliveryService/RejectDeliveries": ENDED_LEASE,
  "weir.v1.DeliveryService/ReleaseDeliveries": ENDED_LEASE,
  "weir.v1.DeliveryService/AckDeliveries": ENDED_LEASE,
  "weir.v1.DeliveryService/CancelDelivery": [
    { name: DELIVERY },
    { delivery: { state: "DELIVERY_STATE_CANCELLED" } },
  ],
  "weir.v1.DeliveryService/RecoverDeliveries": [
    { ...RANGE, filter: 'type = "none"' },
    { recovery: { dryRun: true, filter: 'type = "none"' } },
  ],
  "weir.v1.DeliveryService/RetryWaitingDeliveries": [{ subscription: HOOK }, {}],
  "weir.v1.DeliveryService/SummarizeDeliveries": [
    { subscription: QUEUE, by: "DELIVERY_GROUPING_CONSUMER" },
    {},
  ],
  "weir.v1.DeliveryService/RetrySelectedDeliveries": [
    { subscription: QUEUE, selection: { consumer: "a" } },
    {},
  ],
  "weir.v1.DeliveryService/RecoverSelectedDeliveries": [
    { subscription: QUEUE, selection: { consumer: "a" }, mode: "RECOVERY_MODE_ALL" },
    { recovery: { dryRun: true, selection: { consumer: "a" } } },
  ],
  "weir.v1.DeliveryService/CancelDeliveries": [
    { subscription: QUEUE, all: true },
    { recovery: { dryRun: true, mode: "RECOVERY_MODE_CANCEL" } },
  ],
  "weir.v1.DeliveryService/GetRecovery": [{ name: RECOVERY }, { recovery: { startedBy: "alice" } }],
  "weir.v1.DeliveryService/ListRecoveries": [{}, { recoveries: [{ name: RECOVERY }] }],
  "weir.v1.DeliveryService/CancelRecovery": [
    { name: RECOVERY },
    { recovery: { state: "RECOVERY_STATE_CANCELLED" } },
  ],
};
