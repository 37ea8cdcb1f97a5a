import { type Client, createClient } from "@connectrpc/connect";
import { consume, type ConsumeHandler, type ConsumeOptions } from "./deliveries/consume.ts";
import {
  consumeBatch,
  type ConsumeBatchHandler,
  type ConsumeBatchOptions,
} from "./deliveries/consume-batch.ts";
import { withSchemas } from "./deliveries/handler.ts";
import { withoutTracing } from "./deliveries/tracing.ts";
import { DeliveryService } from "./gen/weir/v1/delivery_pb.ts";
import { SubscriptionService } from "./gen/weir/v1/subscription_pb.ts";
import { type ClientOptions, createTransport } from "./rpc/transport.ts";
import { checkSchemaOptions, type SchemaOptions } from "./schemas/schema.ts";

export { DeliveryService, SubscriptionService };
export { type ConsumedDelivery, type ConsumeHandler, type ConsumeOptions } from "./deliveries/consume.ts";
export type { ConsumeBatchHandler, ConsumeBatchOptions } from "./deliveries/consume-batch.ts";
export { PostponeDelivery, RejectDelivery, RetryDelivery } from "./deliveries/errors.ts";
export { toApiJson } from "./deliveries/json.ts";
export { encodeWebhook, type WebhookRequest } from "./deliveries/webhook-request.ts";
export {
  type Attempt,
  AttemptOutcome,
  type Delivery,
  DeliveryState,
  NoDeliveryReason,
  type Recovery,
  RecoveryMode,
  RecoveryState,
} from "./gen/weir/v1/delivery_pb.ts";
export {
  CircuitState,
  ConditionSeverity,
  Lane,
  Signature,
  type Subscription,
  SubscriptionState,
  WebhookFormat,
} from "./gen/weir/v1/subscription_pb.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** Subscriptions and their deliveries. `createWeirClient` has the same members, and loads them on first use. */
export interface WeirDeliveryClient<Events = unknown> {
  /** Manages subscriptions: createSubscription, pauseSubscription, rotateSecret, testSubscription and others. */
  readonly subscriptions: Client<typeof SubscriptionService>;
  /** Inspects and repairs deliveries: listDeliveries, explainDelivery, recoverDeliveries, cancelDeliveries and others. */
  readonly deliveries: Client<typeof DeliveryService>;
  /**
   * Calls the handler for each delivery of a pull subscription, at least once, until the signal aborts. A delivery is
   * acknowledged when the handler returns, and retried on the subscription's schedule if it throws. Its lease is
   * extended while the handler runs. Outages are retried with backoff, without a time limit.
   *
   * If a retry would not help (the subscription is deleted, or the token lacks the scope `deliveries.pull`), it waits
   * for the running handlers and rejects with the ConnectError.
   *
   * @param name a subscription's name, or just the id of one of the token's own.
   * @example
   * ```ts
   * await weir.consume<Order>("invoices", (event) => sendInvoice(event.data), { concurrency: 20, prefetch: true, signal });
   * ```
   */
  consume<Data = unknown>(
    name: string,
    handler: ConsumeHandler<Data, Events>,
    options?: ConsumeOptions,
  ): Promise<void>;
  /**
   * Like `consume`, but the handler gets up to `maxSize` events, after waiting at most `maxWaitMs` for more. Returning
   * acknowledges them all. If it throws, it is called again with smaller batches, and only an event that fails alone uses
   * an attempt. The events of an ordered key are in order, within a batch and across batches.
   *
   * @example
   * ```ts
   * await weir.consumeBatch<Order>("warehouse", (events) => insertRows(events), { maxSize: 500, maxWaitMs: 2_000, signal });
   * ```
   */
  consumeBatch<Data = unknown>(
    name: string,
    handler: ConsumeBatchHandler<Data, Events>,
    options?: ConsumeBatchOptions,
  ): Promise<void>;
}

/**
 * Creates a client for subscriptions and deliveries.
 *
 * Throws a TypeError for an invalid option.
 */
export function createWeirDeliveryClient<Events = unknown>(
  options: ClientOptions & SchemaOptions<Events>,
): WeirDeliveryClient<Events>;
/** Without `Events`, `type` and `data` are not checked. */
export function createWeirDeliveryClient(options: ClientOptions): WeirDeliveryClient;
export function createWeirDeliveryClient(options: ClientOptions & SchemaOptions): WeirDeliveryClient {
  checkSchemaOptions(options);
  const transport = createTransport(options);
  const untraced = createClient(DeliveryService, withoutTracing(transport));
  const hasFreshTokens = typeof options.token === "function";
  return {
    subscriptions: createClient(SubscriptionService, transport),
    deliveries: createClient(DeliveryService, transport),
    consume: (name, handler, consumeOptions) =>
      consume(untraced, name, withSchemas(handler, options), consumeOptions, hasFreshTokens),
    consumeBatch: (name, handler, batchOptions) =>
      consumeBatch(untraced, name, handler, batchOptions, options, hasFreshTokens),
  };
}
