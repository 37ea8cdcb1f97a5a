import { setTimeout as sleep } from "node:timers/promises";

import { MEMBERSHIP } from "../adapter.ts";
import { backoff } from "../../waiting.ts";
import { protocolError } from "./errors.ts";
import { type Cluster } from "./library.ts";

/** The transient errors to retry (by kafkajs name) and the range of the exponential backoff. */
export interface RetryPolicy {
  readonly errors: ReadonlySet<string | undefined>;
  readonly initialMs: number;
  readonly maxMs: number;
}

/** Retries a request a few times on transient errors, refreshing cluster metadata before each retry. */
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
