import { type CallOptions, type Client, createClient } from "@connectrpc/connect";
import { IngestService } from "./gen/weir/v1/ingest_pb.ts";
import { type Event } from "./gen/weir/v1/event_pb.ts";
import { SearchService, Summary } from "./gen/weir/v1/search_pb.ts";
import { createPublisher, type Publisher, type PublisherOptions } from "./ingest/publisher.ts";
import { createTransport, type WeirClientOptions } from "./rpc/transport.ts";

export { type WeirClientOptions } from "./rpc/transport.ts";

/** Selects and orders events, like the searchEvents request. */
export interface EventQuery {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /** "time desc" (the default: newest first) or "time". */
  readonly orderBy?: string | undefined;
  /** Events per page. Default 50, maximum 500. */
  readonly pageSize?: number | undefined;
}

/** Weir's services. Every RPC is a function: `weir.search.getEvent({ name })`. */
export interface WeirClient {
  /** Accepts events: createEvent, batchCreateEvents, validateEvent. To send many events, use a publisher. */
  readonly ingest: Client<typeof IngestService>;
  /** Finds events: searchEvents, getEvent, exportEvents. getEventJourney locates an event even if it is not stored. */
  readonly search: Client<typeof SearchService>;
  /**
   * Yields all matching events, without their data. Pages are fetched as the loop reaches them. To get the data too,
   * use `search.exportEvents`.
   *
   * @example
   * ```ts
   * for await (const { name } of weir.events({ filter: "severity >= ERROR time >= now-1h" })) console.log(name);
   * ```
   */
  events(query?: EventQuery, options?: CallOptions): AsyncIterable<Event>;
  /**
   * Creates a publisher, which batches events, keeps their order per key and retries transient failures. Close it when
   * you are done. Throws a RangeError for a limit below 1.
   *
   * @example
   * ```ts
   * await using publisher = weir.publisher();
   * const receipt = await publisher.publish(cloudEvent({ id: "1", source: "/shop", type: "t", time: new Date() }));
   * ```
   */
  publisher(options?: PublisherOptions): Publisher;
}

/**
 * Creates a Weir client for Node.js (20 or later) and browsers. It speaks the Connect protocol in binary protobuf over
 * fetch. Nothing is sent until a method is called, and only publishers need closing. A failed call rejects with a
 * ConnectError, which `weirErrorOf` decodes. Only publishers retry automatically.
 *
 * Throws a TypeError if baseUrl is not an absolute http or https URL, the token is not a valid header value, or
 * timeoutMs is NaN.
 *
 * @example
 * ```ts
 * const weir = createWeirClient({ baseUrl: "http://127.0.0.1:8080", token });
 * const { receipt } = await weir.ingest.createEvent({
 *   event: cloudEvent({ id: "1", source: "/shop", type: "com.acme.order.placed", time: new Date() }),
 * });
 * ```
 */
export function createWeirClient(options: WeirClientOptions): WeirClient {
  const transport = createTransport(options);
  const ingest = createClient(IngestService, transport);
  const search = createClient(SearchService, transport);
  return {
    ingest,
    search,
    async *events({ filter = "", orderBy = "", pageSize = 0 } = {}, callOptions) {
      let pageToken = "";
      do {
        const request = { filter, orderBy, pageSize, pageToken, summaries: [Summary.NONE] };
        const { events, nextPageToken } = await search.searchEvents(request, callOptions);
        yield* events;
        pageToken = nextPageToken;
      } while (pageToken !== "");
    },
    publisher: (publisherOptions) =>
      createPublisher(ingest, publisherOptions, typeof options.token === "function"),
  };
}
