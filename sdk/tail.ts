import { type Client, createClient } from "@connectrpc/connect";
import { TailService } from "./gen/weir/v1/tail_pb.ts";
import { createTail, type Tail, type TailOptions } from "./tail/follow.ts";
import { createTransport, type WeirClientOptions } from "./rpc/transport.ts";

export { type Event } from "./gen/weir/v1/event_pb.ts";
export { type TailGap } from "./gen/weir/v1/tail_pb.ts";
export { type Tail, type TailOptions } from "./tail/follow.ts";
export { TailError } from "./tail/tail-error.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** Follows events, apart from the other clients so that a page loads only what it uses. */
export interface WeirTailClient {
  /**
   * The events that match, as they are stored: each once, those of a key in their order, without an end. It goes on by itself
   * where a connection breaks or a server stops, and is read at the pace of the loop. Nothing is asked for before the loop
   * begins, and leaving it closes the stream.
   *
   * Throws a TypeError where more than one beginning is given, or a time that is none. The loop throws a {@link TailError}
   * where trying again would not help.
   *
   * @example
   * ```ts
   * for await (const event of weir.tail({ filter: "severity >= ERROR" })) console.log(event.name);
   * ```
   */
  tail(options?: TailOptions): Tail;
}

/**
 * A client that follows events, as `createWeirClient` is one that publishes and finds them. The token needs the scope
 * `events.read`; where it is a function, it is asked each time that a stream is opened.
 *
 * Throws a TypeError where baseUrl is not an absolute http or https URL, where the token cannot stand in a header, and where
 * timeoutMs is NaN.
 */
export function createWeirTailClient(options: WeirClientOptions): WeirTailClient {
  const service: Client<typeof TailService> = createClient(TailService, createTransport(options));
  return { tail: (tailOptions) => createTail(service, tailOptions, typeof options.token === "function") };
}
