export { formatEventName } from "../lib/core/event-name.ts";
export { quoteFilterValue } from "../lib/core/filter/quote.ts";
export { type Reason } from "../lib/core/reason.ts";
export { formatTenantName, tenantIdIn } from "../lib/core/tenants/name.ts";
export {
  createWeirClient,
  type EventQuery,
  type ListQuery,
  type WeirClient,
  type WeirClientOptions,
} from "./client.ts";
export { cloudEvent, type CloudEventInit, type ExtensionValue } from "./cloudevents/cloud-event.ts";
export { attributeOf, dataOf } from "./cloudevents/read-message.ts";
export {
  type NewEvent,
  type PlainEvent,
  type PlainReceipt,
  toPlainEvent,
} from "./cloudevents/plain-event.ts";
export type { TemporalTime } from "./instant.ts";
export type { ReceivedEvent } from "./cloudevents/received-event.ts";
export type { TypedEvent } from "./cloudevents/typed-event.ts";
export type { ConsumeBatchOptions, ConsumeOptions } from "./deliveries/consume-options.ts";
export type {
  BatchDelivery,
  ConsumeBatchHandler,
  ConsumedDelivery,
  ConsumeHandler,
  ConsumeHandlers,
  InboxBatchHandler,
  InboxDelivery,
  InboxHandlers,
} from "./deliveries/handler.ts";
export { PostponeDelivery, RejectDelivery, RetryDelivery } from "./deliveries/errors.ts";
export { type PlainTail } from "./lazy.ts";
export type { Logger } from "./logger.ts";
export { type Violation, type WeirError, weirErrorOf } from "./rpc/error.ts";
export type { EventSchemas } from "./schemas/schema.ts";
export { StatsError } from "./stats/stats-error.ts";
export type { Stats, StatsGroup, StatsProgress, StatsQuery } from "./stats/types.ts";
export type { SubscriptionSettings } from "./subscriptions/declaration.ts";
export type { EnsureSubscriptionOptions } from "./subscriptions/ensure.ts";
export { formatCloudEvent, type ParsedEvent, parseCloudEvent } from "./cloudevents/json-event.ts";
export { type CloudEvent } from "./gen/io/cloudevents/v1/cloudevents_pb.ts";
export { type Attempt, AttemptOutcome, type Delivery, DeliveryState } from "./gen/weir/v1/delivery_pb.ts";
export { type Event, type LogPosition, type Receipt, Severity, Stage } from "./gen/weir/v1/event_pb.ts";
export { PublishError, type PublishReason } from "./ingest/publish-error.ts";
export { type Publisher, type PublisherOptions } from "./ingest/publisher.ts";
export { activeTraceContext, type TraceContext } from "./ingest/trace-context.ts";
export { IngestService } from "./gen/weir/v1/ingest_pb.ts";
export {
  type ChainEvent,
  type Facet,
  type GetEventChainResponse,
  type GetEventJourneyResponse,
  type Histogram,
  type InFlight,
  type MissingSummary,
  type PartialSummary,
  type SearchEventsResponse,
  SearchService,
  type Station,
  Summary,
  type Total,
} from "./gen/weir/v1/search_pb.ts";
