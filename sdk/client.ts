import { type Timestamp, timestampDate } from "@bufbuild/protobuf/wkt";
import { type CallOptions, type Client } from "@connectrpc/connect";
import type { WeirAdminClient } from "./admin.ts";
import { checkKeys } from "./checks.ts";
import {
  type NewEvent,
  type PlainEvent,
  type PlainReceipt,
  toParsedEvent,
} from "./cloudevents/plain-event.ts";
import type { FoundEvent, TypedEvent } from "./cloudevents/typed-event.ts";
import type { WeirDeliveryClient } from "./deliveries.ts";
import type { WeirEventTypeClient } from "./event-types.ts";
import { IngestService } from "./gen/weir/v1/ingest_pb.ts";
import { type Event } from "./gen/weir/v1/event_pb.ts";
import { SearchService, Summary } from "./gen/weir/v1/search_pb.ts";
import { fromPublishedEvent } from "./ingest/publisher-input.ts";
import { createPublisher, type Publisher, type PublisherOptions } from "./ingest/publisher.ts";
import { lazyService, lazyTail, loadOnce, type PlainTail } from "./lazy.ts";
import { bindContext } from "./rpc/bind-context.ts";
import { CALL_KEYS, createService } from "./rpc/service.ts";
import { type ClientOptions, createBoundTransport, createTransport } from "./rpc/transport.ts";
import { checkSchemaOptions, type SchemaOptions } from "./schemas/schema.ts";
import type { WeirStatsClient } from "./stats/client.ts";
import type { PlainTailOptions } from "./tail/plain.ts";
import type { WeirTenantClient } from "./tenants.ts";
import { isWorkerd, isWorkerdGlobalScope } from "./workerd.ts";

// The lint rule against import cycles does not follow `import()`, so import a type from each module that is loaded on first use.

export { type WeirClientOptions } from "./rpc/transport.ts";

/** Selects and orders events, like the searchEvents request. */
export interface EventQuery {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /** "time desc" (the default: newest first) or "time". */
  readonly orderBy?: string | undefined;
  /** The number of events per page. Default 50, maximum 500. */
  readonly pageSize?: number | undefined;
  /**
   * Reports the progress of a scan, which Weir needs when no index covers the filter. The argument is the event time
   * that the scan has reached. To stop the scan, abort the call's `signal`.
   */
  readonly onProgress?: ((searchedTo: Date) => void) | undefined;
}

/** Selects the events of `list`. */
export interface ListQuery extends EventQuery {
  /**
   * Whether to include each event's data. The events then arrive as one stream without a timeout, and `pageSize` has no
   * effect.
   */
  readonly withData?: boolean | undefined;
}

const PUBLISH_TIMEOUT_MS = 30_000;
const QUERY_KEYS = ["filter", "orderBy", "pageSize", "onProgress", "withData"];

/**
 * Weir's services. Every RPC is a function: `weir.search.getEvent({ name })`. The code for sums, tails, subscriptions,
 * event types, tenants and admin services is loaded on first use.
 *
 * `Events` is `typeof schemas`, or the interface that `weir types generate` writes. With `Events`, an event's `type`
 * determines the type of its `data`. Without `Events`, each method takes the type of the data as `Data`.
 */
export interface WeirClient<Events = unknown>
  extends WeirDeliveryClient<Events>, WeirEventTypeClient, WeirStatsClient<Events>, WeirTenantClient {
  /**
   * Publishes one event, filling in its id and time, and resolves once it is on the log. Transient failures are retried
   * for 30 seconds. A retry never stores the event twice.
   *
   * A token function is called for each event, in the async context of its caller. Concurrent calls share a batch only if
   * they get the same token, so a function that creates tokens should cache them.
   *
   * Rejects with a TypeError for an unknown key, a value that cannot be sent or data that does not match its schema,
   * and otherwise with a PublishError.
   *
   * @example
   * ```ts
   * const { name } = await weir.publish({ source: "/shop", type: "com.acme.order.placed", data: { amount: 120 } });
   * ```
   */
  publish<Data = unknown>(
    event: TypedEvent<Events, NewEvent<Data>>,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<PlainReceipt>;
  /** Returns a stored event with its data. An event is stored a moment after it is published; until then, this fails with EVENT_NOT_FOUND. */
  get<Data = unknown>(name: string, options?: CallOptions): Promise<FoundEvent<Events, PlainEvent<Data>>>;
  /**
   * Yields all matching events as plain objects, newest first by default. It handles pagination for you. With a slow
   * filter, it yields events as they are found and does not time out. The loop throws a TypeError for an unknown key.
   *
   * @example
   * ```ts
   * for await (const { data } of weir.list<Order>({ filter: "data.amount > 100", withData: true })) console.log(data);
   * ```
   */
  list<Data = unknown, HasData extends boolean = boolean>(
    query?: ListQuery & { readonly withData?: HasData | undefined },
    options?: CallOptions,
  ): AsyncIterable<FoundEvent<Events, PlainEvent<Data>, HasData>>;
  /**
   * Yields matching events as plain objects as they are stored, and reconnects automatically. The loop throws a
   * TypeError for invalid options, and a TailError (from `@weir/sdk/tail`) if a retry would not help.
   *
   * To resume after your own restart, save the tail's `cursor` together with each event's result, and pass it as `cursor`.
   */
  tail<Data = unknown, HasData extends boolean = boolean>(
    options?: PlainTailOptions & { readonly withData?: HasData | undefined },
  ): PlainTail<Data, FoundEvent<Events, PlainEvent<Data>, HasData>>;
  /** Loads the services for operators: `(await weir.admin()).consumers.listConsumers({})`. */
  admin(): Promise<WeirAdminClient>;
  /**
   * Accepts events: createEvent, batchCreateEvents, validateEvent. These calls are not retried, so prefer `publish`, or
   * a publisher for many events.
   *
   * streamEvents needs Node.js and HTTP/2, and fails with UNIMPLEMENTED otherwise. It applies backpressure by waiting
   * for the server's flow-control credit. It has no timeout unless you pass `timeoutMs`.
   */
  readonly ingest: Client<typeof IngestService>;
  /**
   * Finds events: searchEvents, getEvent, getEventChain, exportEvents. getEventJourney locates an event even if it is not
   * stored. To read events, prefer `get` and `list`, which return plain objects.
   *
   * An export can be slow, so pass `{ timeoutMs: 0 }`. If it is interrupted, resume it with the last `nextPageToken` as `pageToken`.
   */
  readonly search: Client<typeof SearchService>;
  /**
   * Creates a publisher, which batches events, keeps their order per key and retries transient failures. Close it when
   * you are done. Throws a RangeError for a limit below 1. On workerd, each request needs its own publisher.
   *
   * A publisher has one identity: it calls a token function in the async context in which it was created.
   *
   * @example
   * ```ts
   * await using publisher = weir.publisher();
   * const receipt = await publisher.publish({ source: "/shop", type: "com.acme.order.placed", data: { amount: 120 } });
   * ```
   */
  publisher(options?: PublisherOptions): Publisher<Events>;
}

/**
 * Creates a Weir client for Node.js (26 or later), browsers, Bun, Deno and workerd. It speaks the Connect protocol
 * over fetch. Nothing is sent until a method is called, and only publishers need closing. A failed call rejects with a
 * ConnectError, which `weirErrorOf` decodes. Only `publish`, `stats`, `ensureSubscription`, publishers, tails and consumers retry automatically.
 *
 * Throws a TypeError for an invalid option.
 *
 * @example
 * ```ts
 * const weir = createWeirClient({ baseUrl: "http://127.0.0.1:8080", token });
 * await weir.publish({ source: "/shop", type: "com.acme.order.placed", data: { amount: 120 } });
 * ```
 */
export function createWeirClient<Events = unknown>(
  options: ClientOptions & SchemaOptions<Events>,
): WeirClient<Events>;
/** Without `Events`, `type` and `data` are not checked. */
export function createWeirClient(options: ClientOptions): WeirClient;
export function createWeirClient(options: ClientOptions & SchemaOptions): WeirClient {
  checkSchemaOptions(options);
  const transport = createTransport(options);
  const ingest = createService(IngestService, transport, options);
  const search = createService(SearchService, transport, options);
  const publisher = (publisherOptions?: PublisherOptions, isShared = false): Publisher => {
    if (isWorkerdGlobalScope())
      throw new TypeError(
        "Requests cannot share a publisher on workerd. Publish, or create the publisher, in the handler.",
      );
    if (typeof options.token !== "function")
      return createPublisher(ingest, publisherOptions, options, isShared);
    // The shared publisher sets the token of each request itself.
    const own = isShared ? createTransport(options, undefined, {}) : createBoundTransport(options);
    return createPublisher(createService(IngestService, own, options), publisherOptions, options, isShared);
  };
  const delivery = loadOnce(async () =>
    (await import("./deliveries.ts")).createWeirDeliveryClient<unknown>(options),
  );
  let sharedPublisher: Publisher | undefined;

  async function* events(query: EventQuery, callOptions: CallOptions): AsyncIterable<Event> {
    const { filter = "", orderBy = "", pageSize = 0 } = query;
    let pageToken = "";
    do {
      const request = { filter, orderBy, pageSize, pageToken, summaries: [Summary.NONE], allowPartial: true };
      const page = await search.searchEvents(request, callOptions);
      yield* eventsOf(page, query);
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  }

  async function* eventsWithData(query: EventQuery, callOptions: CallOptions = {}): AsyncIterable<Event> {
    const request = { filter: query.filter ?? "", orderBy: query.orderBy || "time desc", allowPartial: true };
    for await (const page of search.exportEvents(request, { timeoutMs: 0, ...callOptions }))
      yield* eventsOf(page, query);
  }

  return {
    ingest,
    search,
    publisher: (publisherOptions) => publisher(publisherOptions),
    async publish(event, publishOptions = {}) {
      checkKeys(publishOptions, ["signal"]);
      sharedPublisher ??= publisher({ lingerMs: 0, timeoutMs: PUBLISH_TIMEOUT_MS }, true);
      // Only calls from one run of synchronous code are sure to belong to one request.
      if (isWorkerd()) queueMicrotask(() => (sharedPublisher = undefined));
      return await sharedPublisher.publish(fromPublishedEvent(event, options), publishOptions);
    },
    async get(name, callOptions = {}) {
      if (typeof name !== "string") throw new TypeError("name must be a string");
      checkKeys(callOptions, CALL_KEYS);
      return toParsedEvent((await search.getEvent({ name }, callOptions)).event!, options);
    },
    async *list(query = {}, callOptions = {}) {
      checkKeys(query, QUERY_KEYS);
      checkKeys(callOptions, CALL_KEYS);
      for await (const event of (query.withData ? eventsWithData : events)(query, callOptions))
        yield toParsedEvent(event, query.withData ? options : undefined);
    },
    stats: async (...args) =>
      await (
        await import("./stats/client.ts")
      ).createStats(options, (event) => toParsedEvent(event, options))(...args),
    tail: (tailOptions = {}) =>
      lazyTail(
        bindContext(async () => (await import("./tail/plain.ts")).openTail(options, tailOptions)),
        (event) => toParsedEvent(event, tailOptions.withData ? options : undefined),
        tailOptions?.cursor,
      ),
    admin: loadOnce(async () => (await import("./admin.ts")).createWeirAdminClient(options)),
    subscriptions: lazyService(async () => (await delivery()).subscriptions),
    deliveries: lazyService(async () => (await delivery()).deliveries),
    eventTypes: lazyService(
      loadOnce(async () => (await import("./event-types.ts")).createWeirEventTypeClient(options).eventTypes),
    ),
    tenants: lazyService(
      loadOnce(async () => (await import("./tenants.ts")).createWeirTenantClient(options).tenants),
    ),
    ensureSubscription: async (...args) => await (await delivery()).ensureSubscription(...args),
    consume: async (...args: unknown[]) => await (await delivery()).consume(...(args as [never, never])),
    consumeBatch: async (...args: unknown[]) =>
      await (await delivery()).consumeBatch(...(args as [never, never])),
  };
}

/** Yields a response's events, then reports its progress. */
function* eventsOf(
  { events, searchedTo }: { readonly events: readonly Event[]; readonly searchedTo?: Timestamp | undefined },
  { onProgress }: EventQuery,
): Iterable<Event> {
  yield* events;
  if (searchedTo) onProgress?.(timestampDate(searchedTo));
}
