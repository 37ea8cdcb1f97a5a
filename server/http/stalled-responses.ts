import { constants } from "node:http2";
import { type Socket } from "node:net";
import { type ServerResponse } from "./exchange.ts";

/** How long a client is waited for that does nothing, in milliseconds. */
export interface StallTimeouts {
  /** On a connection that goes on; {@link STALL_FACTOR} times as long where it has an answer to take. */
  readonly idleMs: number;
  /** On one that the client has not begun to use, or whose side it has ended. */
  readonly endingMs: number;
}

/** The system takes up to 4 MiB at once for a client: one that reads steadily, and slowly, seems to stand still in between. */
export const STALL_FACTOR = 4;

/** What an answer watch needs. */
export interface StallWatchOptions<R> extends StallTimeouts {
  /** The connection, once the answer has its turn on it. */
  readonly connectionOf: (response: R) => Socket | null | undefined;
}

const CHECK_INTERVAL_MS = 1_000;
/** Less is no progress: a client's PINGs are answered, too. */
const MIN_PROGRESS_BYTES = 1024;

/** What a connection had taken, and since when it takes no more. */
interface WriteProgress {
  written: number;
  since: number;
}

const endedCalls = new WeakSet<ServerResponse>();

/** Says that the call of an answer is over. Of an answer that has been ended it is known. */
export function markCallEnded(response: ServerResponse): void {
  endedCalls.add(response);
}

/**
 * Watches answers until they close, and gives up those that their clients do not take: one that never reads would hold its
 * connection for ever.
 *
 * Before its call is over, an answer has the deadline of that: who follows a stream may pause. And it may wait while its
 * connection takes others: what is taken is seen by connection.
 */
export function createStallWatch<R extends ServerResponse>(
  options: StallWatchOptions<R>,
): (response: R) => void {
  const { idleMs, endingMs, connectionOf } = options;
  const open = new Map<R, WriteProgress>();
  let timer: NodeJS.Timeout | undefined;

  const checkOne = (response: R, seen: WriteProgress): void => {
    const connection = connectionOf(response);
    if (!connection) return;
    const hasEnded = response.writableEnded || endedCalls.has(response);
    // A client that has ended its side can no more say that it has read what it was sent.
    const timeoutMs = connection.readableEnded ? endingMs : hasEnded ? idleMs * STALL_FACTOR : undefined;
    const waiting = "stream" in response ? response.writableLength : connection.writableLength;
    const written = bytesFlushed(connection);
    const now = performance.now();
    // What cannot be told counts as progress.
    if (timeoutMs === undefined || waiting === 0 || !(written - seen.written < MIN_PROGRESS_BYTES)) {
      seen.written = written;
      seen.since = now;
    } else if (now - seen.since >= timeoutMs) {
      // Else it would pass for whole.
      if ("stream" in response) response.stream.close(constants.NGHTTP2_CANCEL);
      (connection.readableEnded ? connection : response).destroy();
    }
  };
  const check = (): void => {
    for (const [response, seen] of open) checkOne(response, seen);
    if (open.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };

  return (response) => {
    open.set(response, { written: 0, since: performance.now() });
    response.once("close", () => open.delete(response));
    timer ??= setInterval(check, Math.min(CHECK_INTERVAL_MS, endingMs)).unref();
  };
}

/** A socket as Node's own timeouts see it. Its public counts take a write, however large, for one step. */
interface SocketInternals {
  /** What TLS is spoken on. */
  readonly _parent: Socket | null;
  readonly _handle: { readonly bytesWritten: number; readonly writeQueueSize: number } | null;
}

/** How many bytes the system has taken for a connection. */
function bytesFlushed(connection: Socket): number {
  const { _parent: parent, _handle: handle } = connection as unknown as SocketInternals;
  if (parent) return bytesFlushed(parent);
  return handle ? handle.bytesWritten - handle.writeQueueSize : 0;
}
