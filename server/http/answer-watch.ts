import { constants } from "node:http2";
import { type Socket } from "node:net";
import { type ServerResponse } from "./exchange.ts";

/** How long a client is waited for that does nothing, in milliseconds. */
export interface Patience {
  /** On a connection that goes on; {@link SLOWNESS} times as long where it has an answer to take. */
  readonly idleMs: number;
  /** On one that the client has not begun to use, or whose side it has ended. */
  readonly endingMs: number;
}

/** The system takes up to 4 MiB at once for a client: one that reads steadily, and slowly, seems to stand still in between. */
export const SLOWNESS = 4;

/** What an answer watch needs. */
export interface AnswerWatchOptions<R> extends Patience {
  /** The connection, once the answer has its turn on it. */
  readonly connectionOf: (response: R) => Socket | null | undefined;
}

const CHECK_INTERVAL_MS = 1_000;
/** Less is no progress: a client's PINGs are answered, too. */
const LEAST_BYTES = 1024;

/** What a connection had taken, and since when it takes no more. */
interface Seen {
  taken: number;
  since: number;
}

const over = new WeakSet<ServerResponse>();

/** Says that the call of an answer is over. Of an answer that has been ended it is known. */
export function noteOver(response: ServerResponse): void {
  over.add(response);
}

/**
 * Watches answers until they close, and gives up those that their clients do not take: one that never reads would hold its
 * connection for ever.
 *
 * Before its call is over, an answer has the deadline of that: who follows a stream may pause. And it may wait while its
 * connection takes others: what is taken is seen by connection.
 */
export function createAnswerWatch<R extends ServerResponse>(
  options: AnswerWatchOptions<R>,
): (response: R) => void {
  const { idleMs, endingMs, connectionOf } = options;
  const open = new Map<R, Seen>();
  let timer: NodeJS.Timeout | undefined;

  const look = (response: R, seen: Seen): void => {
    const connection = connectionOf(response);
    if (!connection) return;
    const isOver = response.writableEnded || over.has(response);
    // A client that has ended its side can no more say that it has read what it was sent.
    const patienceMs = connection.readableEnded ? endingMs : isOver ? idleMs * SLOWNESS : undefined;
    const waiting = "stream" in response ? response.writableLength : connection.writableLength;
    const taken = takenOf(connection);
    const now = performance.now();
    // What cannot be told counts as progress.
    if (patienceMs === undefined || waiting === 0 || !(taken - seen.taken < LEAST_BYTES)) {
      seen.taken = taken;
      seen.since = now;
    } else if (now - seen.since >= patienceMs) {
      // Else it would pass for whole.
      if ("stream" in response) response.stream.close(constants.NGHTTP2_CANCEL);
      (connection.readableEnded ? connection : response).destroy();
    }
  };
  const check = (): void => {
    for (const [response, seen] of open) look(response, seen);
    if (open.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };

  return (response) => {
    open.set(response, { taken: 0, since: performance.now() });
    response.once("close", () => open.delete(response));
    timer ??= setInterval(check, Math.min(CHECK_INTERVAL_MS, endingMs)).unref();
  };
}

/** A socket as Node's own timeouts see it. Its public counts take a write, however large, for one step. */
interface Inner {
  /** What TLS is spoken on. */
  readonly _parent: Socket | null;
  readonly _handle: { readonly bytesWritten: number; readonly writeQueueSize: number } | null;
}

/** How many bytes the system has taken for a connection. */
function takenOf(connection: Socket): number {
  const { _parent: parent, _handle: handle } = connection as unknown as Inner;
  if (parent) return takenOf(parent);
  return handle ? handle.bytesWritten - handle.writeQueueSize : 0;
}
