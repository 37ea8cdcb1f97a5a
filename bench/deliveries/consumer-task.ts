import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

import type * as Sdk from "../../sdk/node.ts";
import { reply, taskOptions } from "../support/child-task.ts";

// A pull consumer. It begins at the first message after its options, and answers each message with its totals. After
// `{ stop: true }`, it answers once it has stopped.

export interface ConsumerOptions {
  /** The version whose SDK it uses. */
  readonly root: string;
  readonly baseUrl: string;
  readonly token: string;
  readonly subscription: string;
  readonly handlerMs: number;
  readonly options: { readonly concurrency?: number; readonly prefetch?: boolean };
}

export interface Totals {
  readonly handled: number;
  /** How many of those had an earlier attempt. */
  readonly retried: number;
  /** The time from each handler's start to its end. */
  readonly busyMs: number;
  readonly cpuSeconds: number;
}

const { root, baseUrl, token, subscription, handlerMs, options } = await taskOptions<ConsumerOptions>();
const sdk = (await import(pathToFileURL(join(root, "sdk/node.ts")).href)) as typeof Sdk;
const stopping = new AbortController();
let [handled, retried, busyMs] = [0, 0, 0];

function report(): void {
  const { user, system } = process.cpuUsage();
  reply({ handled, retried, busyMs, cpuSeconds: (user + system) / 1e6 } satisfies Totals);
}

process.on("disconnect", () => process.exit());
process.on("message", ({ stop }: { stop?: boolean }) => (stop ? stopping.abort() : report()));
report();
await once(process, "message");
await sdk.createWeirClient({ baseUrl, token }).consume(
  subscription,
  async (_event, { attempt }) => {
    const startedAt = performance.now();
    if (handlerMs > 0) await sleep(handlerMs);
    busyMs += performance.now() - startedAt;
    handled += 1;
    if (attempt > 1) retried += 1;
  },
  { ...options, signal: stopping.signal },
);
report();
