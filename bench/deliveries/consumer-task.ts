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
  /** If set, it uses `consumeBatch`, and `handlerMs` is the time for a batch. */
  readonly batchSize?: number;
  /** It notes when it begins each event whose source starts with this. */
  readonly timedSource?: string;
}

export interface Totals {
  readonly handled: number;
  /** How many of those had an earlier attempt. */
  readonly retried: number;
  /** The time from each handler's start to its end. */
  readonly busyMs: number;
  readonly cpuSeconds: number;
}

export interface Report extends Totals {
  /** When each timed event's handler began, in milliseconds since 1970, by the event's id. */
  readonly startTimes: Readonly<Record<string, number>>;
}

const { root, baseUrl, token, subscription, handlerMs, options, batchSize, timedSource } =
  await taskOptions<ConsumerOptions>();
const sdk = (await import(pathToFileURL(join(root, "sdk/node.ts")).href)) as typeof Sdk;
const stopping = new AbortController();
const startTimes: Record<string, number> = {};
let [handled, retried, busyMs] = [0, 0, 0];

function report(): void {
  const { user, system } = process.cpuUsage();
  reply({ handled, retried, busyMs, cpuSeconds: (user + system) / 1e6, startTimes } satisfies Report);
}

async function handle(count: number): Promise<void> {
  const startedAt = performance.now();
  if (handlerMs > 0) await sleep(handlerMs);
  busyMs += performance.now() - startedAt;
  handled += count;
}

process.on("disconnect", () => process.exit());
process.on("message", ({ stop }: { stop?: boolean }) => (stop ? stopping.abort() : report()));
report();
await once(process, "message");
const client = sdk.createWeirClient({ baseUrl, token });
const common = { ...options, signal: stopping.signal };
if (batchSize === undefined)
  await client.consume(
    subscription,
    async ({ source, id }, { attempt }) => {
      if (timedSource !== undefined && source.startsWith(timedSource)) startTimes[id] = Date.now();
      await handle(1);
      if (attempt > 1) retried += 1;
    },
    common,
  );
else
  await client.consumeBatch(subscription, (events) => handle(events.length), {
    ...common,
    maxSize: batchSize,
  });
report();
