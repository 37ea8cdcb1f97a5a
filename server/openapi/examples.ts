import { type DescMethod, type JsonObject } from "@bufbuild/protobuf";
import { commentOn } from "./comments.ts";
import { NOW } from "./curl.ts";

const TYPE = "com.acme.order.placed";
const FILTER = 'type = "com.acme.order.*"';
const SUBSCRIPTION = "subscriptions/ID";

const EVENT = {
  specVersion: "1.0",
  id: "order-1",
  source: "/shop",
  type: TYPE,
  attributes: { time: { ceTimestamp: NOW }, datacontenttype: { ceString: "application/json" } },
  textData: '{"amount": 120}',
};
const LEASES = { subscription: SUBSCRIPTION, ackIds: ["ACK_ID"] };
const POISONED = { parent: "outboxes/ID", allPoisoned: true };

/** The requests that need more than a resource name, by method. */
export const EXAMPLES: Readonly<Record<string, JsonObject>> = {
  CreateEvent: { event: EVENT },
  BatchCreateEvents: { events: [EVENT] },
  StreamEvents: { sequence: "1", event: EVENT },
  ValidateEvent: { event: EVENT },
  SearchEvents: { filter: FILTER, pageSize: 10 },
  ExportEvents: { filter: FILTER },
  AggregateEvents: { filter: FILTER, groupBy: ["day"], sum: "data.amount" },
  TailEvents: { filter: FILTER },
  UpdateEventType: {
    eventType: { name: "eventTypes/TYPE", description: "A customer placed an order." },
    updateMask: "description",
  },
  CreateSubscription: {
    subscriptionId: "ID",
    subscription: { filter: FILTER, webhook: { url: "https://HOST/webhook" } },
  },
  UpdateSubscription: { subscription: { name: SUBSCRIPTION, filter: FILTER }, updateMask: "filter" },
  ValidateSubscriptionUpdate: { subscription: { name: SUBSCRIPTION, filter: FILTER }, updateMask: "filter" },
  PreviewWebhook: { webhook: { format: "WEBHOOK_FORMAT_TEMPLATE", template: '{"text": "New: ${type}"}' } },
  ListDeliveries: { parent: SUBSCRIPTION },
  ExplainDelivery: { subscription: SUBSCRIPTION, event: "events/SOURCE:ID" },
  RecoverDeliveries: {
    subscription: SUBSCRIPTION,
    since: "2026-01-01T00:00:00Z",
    mode: "RECOVERY_MODE_ALL",
    filter: FILTER,
  },
  SummarizeDeliveries: { subscription: SUBSCRIPTION, by: "DELIVERY_GROUPING_ERROR" },
  RetrySelectedDeliveries: { subscription: SUBSCRIPTION, selection: { consumerVersion: "3f2a9c1" } },
  RecoverSelectedDeliveries: {
    subscription: SUBSCRIPTION,
    selection: { consumerVersion: "3f2a9c1" },
    mode: "RECOVERY_MODE_ALL",
  },
  CancelDeliveries: { subscription: SUBSCRIPTION, filter: FILTER },
  AckDeliveries: LEASES,
  NackDeliveries: LEASES,
  RejectDeliveries: LEASES,
  ReleaseDeliveries: LEASES,
  ExtendLeases: LEASES,
  ReportConsumer: { subscription: SUBSCRIPTION, consumer: "billing-1", stopped: true },
  CreateTenantToken: { parent: "tenants/TENANT", ttl: "3600s" },
  CreateViewerToken: { types: ["com.acme.order.*"], filter: 'source = "/shop" AND ext.user = "u-7"' },
  UpdateTenant: { tenant: { name: "tenants/TENANT", displayName: "Globex Ltd" }, updateMask: "displayName" },
  CreateSource: { sourceId: "ID", source: { scheme: { provider: "PROVIDER_STRIPE" } }, secret: "SECRET" },
  UpdateSource: { source: { name: "sources/ID", description: "Payments" }, updateMask: "description" },
  RotateSourceSecret: { name: "sources/ID", secret: "SECRET", overlap: "3600s" },
  CreateApiKey: { apiKeyId: "ID", apiKey: { scopes: ["events.write:/billing"] } },
  RestartConsumer: { name: "consumers/GROUP", stored: {} },
  ResolveDeadLetters: { all: true },
  RequeueOutboxEntries: POISONED,
  ResendOutboxEntries: { parent: "outboxes/ID", since: "2026-01-01T00:00:00Z" },
  DiscardOutboxEntries: POISONED,
  ForgetOutbox: { name: "outboxes/ID" },
  StartErasure: { filter: 'subject = "customer-42"', reason: "The customer asked for it." },
  ApplyErasedItems: {
    items: [
      {
        name: "events/SOURCE:ID",
        time: "2026-01-31T09:30:00Z",
        eraseTime: "2026-02-02T14:00:00Z",
        erasedBy: "SUBJECT",
      },
    ],
    reason: "After a restore.",
  },
};

/**
 * A request to start from. What the user must replace is in upper case. Unless the method has an example, it is the name
 * that the comment on its first field quotes, such as "subscriptions/{id}", or else empty.
 */
export function exampleOf({ name, input }: DescMethod): JsonObject {
  const [first] = input.fields;
  const pattern = first && /"(\w+\/\{[^"]+)"/.exec(commentOn(input, first))?.[1];
  const derived = first?.fieldKind === "scalar" && pattern !== undefined;
  return (
    EXAMPLES[name] ??
    (derived
      ? { [first.jsonName]: pattern.replaceAll(/\{(\w+)\}/g, (_, word: string) => word.toUpperCase()) }
      : {})
  );
}
