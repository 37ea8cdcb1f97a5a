import { checkKeys } from "./checks.ts";
import { TailService } from "./gen/weir/v1/tail_pb.ts";
import { createTail, type Tail, TAIL_KEYS, type TailOptions } from "./tail/follow.ts";
import { checkOptions } from "./rpc/options.ts";
import { createService } from "./rpc/service.ts";
import { type ClientOptions, createBoundTransport } from "./rpc/transport.ts";

export { type Event } from "./gen/weir/v1/event_pb.ts";
export { type TailGap } from "./gen/weir/v1/tail_pb.ts";
export { type Tail, type TailOptions } from "./tail/follow.ts";
export { TailError } from "./tail/tail-error.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** Follows events live. It has its own entry point so that a page loads only what it uses. */
export interface WeirTailClient {
  /**
   * Yields matching events as they are stored: each event once, in order per key, indefinitely. It reconnects if the
   * connection breaks or the server stops, and reads at the pace of the loop. The stream opens when the loop starts and
   * closes when it exits.
   *
   * Throws a TypeError for an unknown key, an invalid `fromTime`, or both `fromTime` and `last`. The loop throws a
   * {@link TailError} if a retry would not help.
   *
   * @example
   * ```ts
   * for await (const event of weir.tail({ filter: "severity >= ERROR" })) console.log(event.name);
   * ```
   */
  tail(options?: TailOptions): Tail;
}

/**
 * Creates a client that follows events. The token needs the scope `events.read`. A token function is called each time a
 * stream is opened. It yields messages, so prefer `tail` of `createWeirClient`, which yields plain objects.
 *
 * Throws a TypeError for an invalid option.
 */
export function createWeirTailClient(options: ClientOptions): WeirTailClient {
  checkOptions(options);
  return {
    tail(tailOptions) {
      checkKeys(tailOptions ?? {}, TAIL_KEYS);
      const service = createService(TailService, createBoundTransport(options), options);
      return createTail(service, tailOptions, typeof options.token === "function");
    },
  };
}
