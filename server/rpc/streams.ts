import { Code, type ConnectError } from "@connectrpc/connect";
import { deadlineExceeded, MAX_TIMER_MS } from "../http/deadlines.ts";
import { type Call, onAbort } from "./call.ts";
import { toConnectError } from "./errors.ts";

/** Limits how many streams are open, and aborts those that must end early. */
export interface StreamRegistry {
  /**
   * Gives the stream a slot until its signal is aborted.
   *
   * @throws ConnectError STREAM_CAPACITY if no slot is free.
   */
  add(call: Call, lifetime: StreamLifetime): void;
  readonly size: number;
}

/** When a stream is aborted, apart from its deadline. */
export interface StreamLifetime {
  /** When the caller's token expires, in epoch milliseconds. Infinity if the method needs no token. */
  readonly expiresAt: number;
  /** Whether the handler finishes by itself when the server begins to stop. If not, the stream is aborted then. */
  readonly drains: boolean;
}

/** Creates a registry of at most `limit` streams. `streamsEnd` is aborted when the server begins to stop. */
export function createStreamRegistry(limit: number, streamsEnd: AbortSignal): StreamRegistry {
  const open = new Map<Call, StreamLifetime>();
  // One listener for all streams: adding a listener to an AbortSignal takes linear time.
  onAbort(streamsEnd, () => {
    for (const [call, { drains }] of open) if (!drains) call.abort(streamsEnd.reason);
  });
  return {
    add(call, lifetime) {
      if (open.size >= limit) throw streamCapacity(limit);
      open.set(call, lifetime);
      const expiresInMs = Math.max(0, Math.min(lifetime.expiresAt - Date.now(), MAX_TIMER_MS));
      const expiry = setTimeout(() => call.abort(deadlineExceeded()), expiresInMs);
      onAbort(call.signal, () => {
        clearTimeout(expiry);
        open.delete(call);
      });
      if (streamsEnd.aborted && !lifetime.drains) call.abort(streamsEnd.reason);
    },
    get size() {
      return open.size;
    },
  };
}

function streamCapacity(limit: number): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: `Too many open streams: the limit is ${String(limit)}. Close one, or retry later.`,
    metadata: { limit: String(limit), setting: "WEIR_MAX_STREAMS" },
    retryAfterMs: 1_000,
  });
}
