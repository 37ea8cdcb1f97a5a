import { type ClientRequest } from "node:http";

/**
 * What an answer shows about how its server takes connections.
 *
 * - "new": it came on a new connection.
 * - "dropping": it did so while an earlier one was still not established, so the server is dropping some.
 * - "reused": it came on a reused connection.
 * - "queueing": it did so while an earlier request on a new one was still not answered. A busy server can go on serving
 *   the connections that it has while new ones wait in its listen queue.
 */
export type ConnectionSignal = "new" | "dropping" | "reused" | "queueing";

/** Knows which new connections are still waiting for their server. */
export interface ConnectionTracker {
  /** Follows a request that opens a new connection, until it is answered or has failed. */
  track(origin: string, request: ClientRequest): void;
  /** Judges an answer to a request that began at `startedAt`, on the clock of `performance.now()`. */
  signalOf(origin: string, answered: ClientRequest, startedAt: number): ConnectionSignal;
}

export function createConnectionTracker(): ConnectionTracker {
  const [unconnected, unanswered] = [createWaits(), createWaits()];
  return {
    track(origin, request) {
      const [onConnect, onAnswer] = [unconnected.add(origin, request), unanswered.add(origin, request)];
      request.once("socket", (socket) =>
        socket.connecting ? socket.once("connect", onConnect) : onConnect(),
      );
      request.once("response", onAnswer);
    },
    signalOf(origin, answered, startedAt) {
      if (answered.reusedSocket) return unanswered.oldest(origin) < startedAt ? "queueing" : "reused";
      return unconnected.oldest(origin) < startedAt ? "dropping" : "new";
    },
  };
}

interface Waits {
  /** The wait lasts until the result is called or the request closes. */
  add(origin: string, request: ClientRequest): () => void;
  /** When the longest wait for this origin began. Infinity if there is none. */
  oldest(origin: string): number;
}

function createWaits(): Waits {
  const waits = new Map<string, Map<ClientRequest, number>>();
  return {
    add(origin, request) {
      const ofOrigin = waits.getOrInsertComputed(origin, () => new Map());
      ofOrigin.set(request, performance.now());
      const end = (): void => {
        if (ofOrigin.delete(request) && ofOrigin.size === 0) waits.delete(origin);
      };
      request.once("close", end);
      return end;
    },
    oldest: (origin) => waits.get(origin)?.values().next().value ?? Infinity,
  };
}
