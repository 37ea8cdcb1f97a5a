import { nextFetchBytes } from "../fetch-size.ts";

/** The part of kafkajs' broker class that fetches. */
export interface FetchingBroker {
  fetch: (request: { readonly maxBytes: number }) => Promise<{ readonly clientSideThrottleTime?: number }>;
}

/** Upstream always asks for the same number of bytes. With this patch, each broker follows {@link nextFetchBytes}. */
export function adaptFetchSize(prototype: FetchingBroker): void {
  const { fetch } = prototype;
  const limits = new WeakMap<FetchingBroker, number>();
  prototype.fetch = async function (request) {
    const limit = limits.get(this) ?? Infinity;
    const response = await fetch.call(this, { ...request, maxBytes: Math.min(request.maxBytes, limit) });
    limits.set(this, nextFetchBytes(limit, response.clientSideThrottleTime ?? 0));
    return response;
  };
}
