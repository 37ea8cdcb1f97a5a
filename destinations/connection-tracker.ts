import { type ClientRequest } from "node:http";

/** Knows which requests are still waiting for their server to accept a connection. */
export interface ConnectionTracker {
  /** Follows a request that opens a new connection, until it is connected or has failed. */
  track(origin: string, request: ClientRequest): void;
  /** When the longest wait for this origin began, on the clock of `performance.now()`. Infinity if there is none. */
  oldest(origin: string): number;
}

export function createConnectionTracker(): ConnectionTracker {
  const waits = new Map<string, Map<ClientRequest, number>>();
  return {
    track(origin, request) {
      const ofOrigin = waits.get(origin) ?? new Map<ClientRequest, number>();
      waits.set(origin, ofOrigin.set(request, performance.now()));
      const end = (): void => {
        if (ofOrigin.delete(request) && ofOrigin.size === 0) waits.delete(origin);
      };
      request.once("close", end);
      request.once("socket", (socket) => (socket.connecting ? socket.once("connect", end) : end()));
    },
    oldest: (origin) => waits.get(origin)?.values().next().value ?? Infinity,
  };
}
