import { constants } from "node:http2";
import { type Socket } from "node:net";

import { createInFlight } from "#runtime/in-flight.ts";

import { type ServerResponse } from "./exchange.ts";

/** How long to wait for an inactive client, in milliseconds. */
export interface StallTimeouts {
  /** For an open connection. Multiplied by {@link STALL_FACTOR} if the client has a response to read. */
  readonly idleMs: number;
  /** For a connection that the client has not used yet, or has half-closed. */
  readonly endingMs: number;
}

/** The kernel buffers up to 4 MiB per socket, so a slow but steady reader appears to stall between writes. */
export const STALL_FACTOR = 4;

/** Options of {@link createStallWatch}. */
export interface StallWatchOptions<R> extends StallTimeouts {
  /** The socket, once the response has been assigned one. */
  readonly connectionOf: (response: R) => Socket | null | undefined;
}

const CHECK_INTERVAL_MS = 1_000;
/** Less does not count as progress, because PING replies are written too. */
const MIN_PROGRESS_BYTES = 1024;

/** How many bytes a connection had written, and when it last made progress. */
interface WriteProgress {
  written: number;
  since: number;
}

const endedCalls = new WeakSet<ServerResponse>();

/** Records that the response's call has ended. Not needed after `response.end()`. */
export function markCallEnded(response: ServerResponse): void {
  endedCalls.add(response);
}

/**
 * Watches responses until they close, and destroys those that the client does not read, since they would hold the
 * connection forever.
 *
 * While its call is running a response is limited only by the call's deadline, so a stream's reader may pause. Progress
 * is measured per connection, so a response may also wait behind others.
 */
export function createStallWatch<R extends ServerResponse>(
  options: StallWatchOptions<R>,
): (response: R) => void {
  const { idleMs, endingMs, connectionOf } = options;
  const open = createInFlight<readonly [R, WriteProgress]>();
  let timer: NodeJS.Timeout | undefined;

  const checkOne = (response: R, seen: WriteProgress): void => {
    const connection = connectionOf(response);
    if (!connection) return;
    const hasEnded = response.writableEnded || endedCalls.has(response);
    // A half-closed client can no longer send flow-control updates.
    const timeoutMs = connection.readableEnded ? endingMs : hasEnded ? idleMs * STALL_FACTOR : undefined;
    const waiting = "stream" in response ? response.writableLength : connection.writableLength;
    const written = bytesFlushed(connection);
    const now = performance.now();
    // An unknown byte count (NaN) counts as progress.
    if (timeoutMs === undefined || waiting === 0 || !(written - seen.written < MIN_PROGRESS_BYTES)) {
      seen.written = written;
      seen.since = now;
    } else if (now - seen.since >= timeoutMs) {
      // Without a reset the client would take the response as complete.
      if ("stream" in response) response.stream.close(constants.NGHTTP2_CANCEL);
      (connection.readableEnded ? connection : response).destroy();
    }
  };
  const check = (): void => {
    for (const [response, seen] of open.list()) checkOne(response, seen);
    if (open.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };

  return (response) => {
    response.once("close", open.add([response, { written: 0, since: performance.now() }]));
    timer ??= setInterval(check, Math.min(CHECK_INTERVAL_MS, endingMs)).unref();
  };
}

/**
 * The socket internals that Node.js uses for its own timeouts. The public counters move only once per write, however
 * large.
 */
interface SocketInternals {
  /** The TCP socket under a TLS socket. */
  readonly _parent: Socket | null;
  readonly _handle: { readonly bytesWritten: number; readonly writeQueueSize: number } | null;
}

/** How many bytes the kernel has accepted for a connection. */
function bytesFlushed(connection: Socket): number {
  const { _parent: parent, _handle: handle } = connection as unknown as SocketInternals;
  if (parent) return bytesFlushed(parent);
  return handle ? handle.bytesWritten - handle.writeQueueSize : 0;
}
