import { startServer } from "../support/child-task.ts";
import { type Arrivals } from "./receiver-task.ts";

/** Webhook endpoints on loopback. See receiver-task.ts. */
export interface Receiver extends AsyncDisposable {
  url(endpoint: "fast" | "timed" | "slow" | "dead"): string;
  /** Waits for this many different deliveries since the last call. Rejects after five minutes. */
  arrivals(count: number): Promise<Arrivals>;
}

export async function startReceiver(): Promise<Receiver> {
  const server = await startServer("deliveries/receiver-task.ts");
  const origin = `http://127.0.0.1:${server.port}`;
  return {
    url: (endpoint) => `${origin}/${endpoint}`,
    async arrivals(count) {
      const response = await fetch(`${origin}/${count}`, { signal: AbortSignal.timeout(300_000) });
      return (await response.json()) as Arrivals;
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}
