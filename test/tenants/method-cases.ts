import { type JsonObject } from "@bufbuild/protobuf";

/** What a caller can name or present. Each value belongs to one tenant, or to nobody. */
export type References = Readonly<
  Record<
    | "tenant"
    | "hook"
    | "queue"
    | "delivery"
    | "recovery"
    | "ackId"
    | "webhookId"
    | "event"
    | "searchPage"
    | "subscriptionsPage"
    | "deliveriesPage"
    | "recoveriesPage"
    | "cursor"
    /** The number of `delivery` or `recovery`, below the caller's own subscription. */
    | "movedDelivery"
    | "movedRecovery"
    /** These are the operator's, and the event is the caller's own but has the private type. */
    | "operatorQueue"
    | "privateType"
    | "privateEvent",
    string
  >
>;

/** The requests to try. The first one succeeds for the owner of the references. */
export type MethodCase = (references: References) => readonly JsonObject[];

/** The type whose events tenants see. */
export const PUBLIC_TYPE = "order.placed";
/** Every tenant has a subscription with each of these names. */
export const OWN = { hook: "subscriptions/hook", queue: "subscriptions/queue" } as const;

const RECOVER = { since: "2020-01-01T00:00:00Z", mode: "RECOVERY_MODE_FAILED" };
const SELECTED = { selection: { consumer: "*" } };
const EVERY_TYPE = { filter: 'type != "none"' };
const WEBHOOK = { format: "WEBHOOK_FORMAT_JSON" };

const each = (field: string, values: readonly string[], rest: JsonObject = {}): JsonObject[] =>
  values.map((value) => ({ ...rest, [field]: value }));
const subscription: MethodCase = (r) => each("name", [r.hook, r.operatorQueue]);
const delivery: MethodCase = (r) => each("name", [r.delivery, r.movedDelivery]);
const recovery: MethodCase = (r) => each("name", [r.recovery, r.movedRecovery]);
const event: MethodCase = (r) => each("name", [r.event, r.privateEvent]);
const search: MethodCase = (r) => [
  ...each("filter", [`ext.tenant = "${r.tenant}"`, `type = "${r.privateType}"`]),
  { pageToken: r.searchPage },
];
const leases: MethodCase = (r) => each("subscription", [r.queue, OWN.queue], { ackIds: [r.ackId] });
const samples = (r: References, rest: JsonObject): JsonObject[] => [
  ...each("event", [r.event, r.privateEvent], rest),
  { ...rest, eventType: r.privateType },
];

/** A case for every method that is open to tenants, in an order in which the owner can run them. */
export const METHOD_CASES: Readonly<Record<string, MethodCase>> = {
  GetCurrentTenant: () => [{}],
  ListEventTypes: (r) => [{ query: r.privateType }],
  GetEventType: (r) => each("name", [`eventTypes/${PUBLIC_TYPE}`, `eventTypes/${r.privateType}`]),
  SearchEvents: search,
  ExportEvents: search,
  AggregateEvents: (r) =>
    each("filter", [`ext.tenant = "${r.tenant}"`, `type = "${r.privateType}"`], {
      groupBy: ["id"],
      latest: true,
    }),
  GetEvent: event,
  GetEventChain: event,
  GetEventJourney: event,
  WaitForEvent: (r) => event(r).map((request) => ({ ...request, timeout: "0.1s" })),
  TailEvents: (r) => [{ cursor: r.cursor }],
  CreateSubscription: (r) => [
    { parent: `tenants/${r.tenant}`, subscriptionId: "new", subscription: { pull: {} } },
    { parent: `tenants/${r.tenant}`, subscriptionId: "queue", subscription: { pull: {} } },
  ],
  GetSubscription: subscription,
  ListSubscriptions: (r) => [
    { parent: `tenants/${r.tenant}` },
    { parent: "tenants/-" },
    { query: r.tenant },
    { pageToken: r.subscriptionsPage },
  ],
  GetSubscriptionStats: subscription,
  UpdateSubscription: (r) => [{ subscription: { name: r.hook, description: "changed" } }],
  ValidateSubscriptionUpdate: (r) => [{ subscription: { name: r.hook, description: "changed" } }],
  PauseSubscription: subscription,
  ResumeSubscription: subscription,
  RotateSecret: subscription,
  TestSubscription: (r) => [{ name: r.hook }, ...samples(r, { name: OWN.hook })],
  PreviewWebhook: (r) => [
    ...samples(r, { webhook: WEBHOOK }),
    { webhook: WEBHOOK, parent: `tenants/${r.tenant}`, event: r.event },
  ],
  ListDeliveries: (r) => [
    ...each("parent", [
      r.queue,
      r.operatorQueue,
      `tenants/${r.tenant}/subscriptions/-`,
      "tenants/-/subscriptions/-",
    ]),
    { parent: "subscriptions/-", event: r.event },
    { parent: "subscriptions/-", webhookId: r.webhookId },
    { parent: OWN.queue, pageToken: r.deliveriesPage },
  ],
  GetDelivery: delivery,
  ExplainDelivery: (r) => [
    ...each("subscription", [r.queue, r.operatorQueue], { event: r.event }),
    ...each("event", [r.event, r.privateEvent], { subscription: OWN.queue }),
  ],
  PullDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue]),
  ReportConsumer: (r) => each("subscription", [r.queue, r.operatorQueue], { consumer: "a" }),
  ExtendLeases: leases,
  NackDeliveries: leases,
  RejectDeliveries: leases,
  ReleaseDeliveries: leases,
  AckDeliveries: leases,
  CancelDelivery: delivery,
  RetryDelivery: delivery,
  RetryWaitingDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue]),
  SummarizeDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue]),
  RetrySelectedDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue], SELECTED),
  RecoverSelectedDeliveries: (r) =>
    each("subscription", [r.queue, r.operatorQueue], { ...SELECTED, mode: "RECOVERY_MODE_ALL" }),
  GetRecovery: recovery,
  ListRecoveries: (r) => [
    ...each("parent", [r.queue, r.operatorQueue, `tenants/${r.tenant}/subscriptions/-`]),
    { pageToken: r.recoveriesPage },
  ],
  CancelRecovery: recovery,
  RecoverDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue], { ...RECOVER, ...EVERY_TYPE }),
  CancelDeliveries: (r) => each("subscription", [r.queue, r.operatorQueue], EVERY_TYPE),
  DeleteSubscription: subscription,
};
