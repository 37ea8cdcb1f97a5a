import { type JsonValue, type Message } from "@bufbuild/protobuf";
import { type Client, createClient } from "@connectrpc/connect";
import { consume } from "./deliveries/consume.ts";
import {
  type ConsumeBatchOptions,
  type ConsumeOptions,
  readBatchOptions,
  readConsumeOptions,
  type WithInbox,
} from "./deliveries/consume-options.ts";
import {
  type ConsumeBatchHandler,
  type ConsumeHandler,
  type ConsumeHandlers,
  type InboxBatchHandler,
  type InboxDelivery,
  toBatchHandler,
  toSingleHandler,
} from "./deliveries/handler.ts";
import { withoutTracing } from "./deliveries/tracing.ts";
import { DeliveryService } from "./gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionService } from "./gen/weir/v1/subscription_pb.ts";
import { messageToJson } from "./rpc/json.ts";
import { createService } from "./rpc/service.ts";
import { type ClientOptions, createBoundTransport, createTransport } from "./rpc/transport.ts";
import { checkSchemaOptions, type SchemaOptions } from "./schemas/schema.ts";
import { readDeclaration, type SubscriptionSettings } from "./subscriptions/declaration.ts";
import { ensureSubscription, type EnsureSubscriptionOptions } from "./subscriptions/ensure.ts";

export { DeliveryService, SubscriptionService };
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
export {
  type Attempt,
  AttemptOutcome,
  type Delivery,
  type DeliveryGroup,
  DeliveryGrouping,
  type DeliverySelection,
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
export type { SubscriptionSettings } from "./subscriptions/declaration.ts";
export type { EnsureSubscriptionOptions } from "./subscriptions/ensure.ts";

/** Subscriptions and their deliveries. `createWeirClient` has the same members, and loads them on first use. */
export interface WeirDeliveryClient<Events = unknown> {
  /** Manages subscriptions: createSubscription, pauseSubscription, rotateSecret, testSubscription and others. */
  readonly subscriptions: Client<typeof SubscriptionService>;
  /** Inspects and repairs deliveries: listDeliveries, summarizeDeliveries, explainDelivery, recoverDeliveries, cancelDeliveries and others. */
  readonly deliveries: Client<typeof DeliveryService>;
  /**
   * Creates a pull subscription if it is missing, and returns the subscription. Any number of processes can call this
   * method concurrently. If an existing subscription has another filter, or differs in a field that cannot change, the
   * method rejects unless you set `update`. Other differences cause a warning. It never resumes a paused subscription, and
   * it retries while Weir is unavailable.
   *
   * It needs the scope `subscriptions.read`. Creating and updating also need `subscriptions.write` and `events.read`.
   * Rejects with a TypeError for an unknown key, and with a ConnectError if Weir rejects a field or is too old to
   * support the field.
   *
   * @param name a subscription's id or name.
   * @example
   * ```ts
   * await weir.ensureSubscription("imports", { filter: 'type = "doc.import.requested"', retry: { maxAttempts: 2 } });
   * ```
   */
  ensureSubscription(
    name: string,
    settings: SubscriptionSettings,
    options?: EnsureSubscriptionOptions,
  ): Promise<Subscription>;
  /**
   * Like `consume` without an inbox, but each event is handled once, in a transaction that the SDK begins and commits.
   *
   * @example
   * ```ts
   * await weir.consume("invoicing", {
   *   "com.acme.order.placed": async ({ data }, { tx, record }) => {
   *     await tx.query("insert into invoices (order_id) values ($1)", [data.order]);
   *     await record({ source: "/billing", type: "com.acme.invoice.created", data: { order: data.order } });
   *   },
   * }, { inbox: createInbox(pool, { name: "billing" }) });
   * ```
   */
  consume<Data = unknown, Tx = unknown>(
    name: string,
    handler:
      | ConsumeHandler<Data, Events, InboxDelivery<Tx, Events>>
      | ConsumeHandlers<Data, Events, InboxDelivery<Tx, Events>>,
    options: ConsumeOptions & WithInbox<Tx>,
  ): Promise<void>;
  /**
   * Calls the handler for each delivery of a pull subscription, at least once, until the signal aborts. A delivery is
   * acknowledged when the handler returns, and retried on the subscription's schedule if the handler throws. The SDK
   * extends the delivery's lease (its visibility timeout) while the handler runs. During an outage, the consumer
   * retries with exponential backoff, without a time limit.
   *
   * If a retry would not help (the subscription is deleted, or the token has neither `deliveries.pull` nor
   * `deliveries.pull:ID`), the consumer waits for the running handlers and rejects with the ConnectError.
   *
   * @param name a subscription's name, or just the id of one of the token's own subscriptions.
   * @param handler a function, or an object with a function for each event type.
   * @example
   * ```ts
   * await weir.consume<Order>("invoices", (event) => sendInvoice(event.data), { concurrency: 20, prefetch: true, signal });
   * ```
   */
  consume<Data = unknown>(
    name: string,
    handler: ConsumeHandler<Data, Events> | ConsumeHandlers<Data, Events>,
    options?: ConsumeOptions,
  ): Promise<void>;
  /** Like `consumeBatch` without an inbox, but the handler gets only new events, in a transaction that the SDK begins and commits. */
  consumeBatch<Data = unknown, Tx = unknown>(
    name: string,
    handler: InboxBatchHandler<Tx, Data, Events>,
    options: ConsumeBatchOptions & WithInbox<Tx>,
  ): Promise<void>;
  /**
   * Like `consume`, but the handler gets up to `maxSize` events, after waiting at most `maxWaitMs` for more. When the
   * handler returns, every delivery is acknowledged unless the handler has called `fail` on that delivery. If the
   * handler throws, it is called again with smaller batches. A thrown error uses an attempt only when the batch has a
   * single event. In an ordered subscription, events with the same key stay in order, within a batch and across
   * batches.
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
 * Prefer `createWeirClient`, which includes this client.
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
  const untraced = (): Client<typeof DeliveryService> =>
    createClient(DeliveryService, withoutTracing(createBoundTransport(options)));
  const subscriptions = createService(SubscriptionService, transport, options);
  return {
    subscriptions,
    ensureSubscription: async (name, settings, given) =>
      await ensureSubscription(subscriptions, options, readDeclaration(name, settings), given),
    deliveries: createService(DeliveryService, transport, options),
    consume: async (name: string, handler: unknown, given?: ConsumeOptions) =>
      await consume(untraced(), options, name, toSingleHandler(handler), readConsumeOptions(given)),
    consumeBatch: async (name: string, handler: unknown, given?: ConsumeBatchOptions) =>
      await consume(untraced(), options, name, toBatchHandler(handler), readBatchOptions(given)),
  };
}

/**
 * Converts a message of SubscriptionService or DeliveryService to the JSON that the API uses, with default values
 * included. Throws a TypeError for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  return messageToJson(
    message,
    [SubscriptionService.file, DeliveryService.file],
    "a subscription or delivery message",
  );
}
