import { setTimeout as sleep } from "node:timers/promises";

import { MEMBERSHIP } from "../adapter.ts";
import { backoff } from "../waiting.ts";
import { protocolError } from "./errors.ts";
import { type Cluster } from "./library.ts";

/** Errors that pass by themselves, by kafkajs' names, and the pauses until then in milliseconds: they double from the first to the most. */
export interface RetryPolicy {
  readonly errors: ReadonlySet<string | undefined>;
  readonly initialMs: number;
  readonly maxMs: number;
}

/** Asks the cluster again, a few times, where the answer is an error that passes; each time it is learned anew who leads what. */
export async function withRetries<T>(
  cluster: Cluster,
  { errors, initialMs, maxMs }: RetryPolicy,
  request: () => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await request();
    } catch (error) {
      if (!errors.has(protocolError(error)) || attempt > MEMBERSHIP.retries) throw error;
      await sleep(backoff(attempt, initialMs, maxMs));
      await cluster.refreshMetadata();
    }
  }
}
