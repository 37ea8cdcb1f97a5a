import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

import type * as Sdk from "../../sdk/node.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import type { ConsumerOptions } from "./consumer-task.ts";

// A process that runs a consumer for each message, and answers with its rate.

export interface Turn extends Pick<ConsumerOptions, "subscription" | "options"> {
  /** How many events it times. It begins after a quarter as many, when the consumer has found its pace. */
  readonly events: number;
  /** How long the handlers take, one after another. */
  readonly durationsMs: readonly number[];
}

const { root, baseUrl, token } = await taskOptions<Pick<ConsumerOptions, "root" | "baseUrl" | "token">>();
const sdk = (await import(pathToFileURL(join(root, "sdk/node.ts")).href)) as typeof Sdk;
const client = sdk.createWeirClient({ baseUrl, token });

async function take({ subscription, options, events, durationsMs }: Turn): Promise<void> {
  const stopping = new AbortController();
  let [begun, timed, startedAt, perSecond] = [0, -Math.ceil(events / 4), 0, 0];
  async function handle(): Promise<void> {
    const ms = durationsMs[begun++ % durationsMs.length]!;
    if (ms > 0) await sleep(ms);
    timed += 1;
    if (timed === 0) startedAt = performance.now();
    if (timed !== events) return;
    perSecond = (events * 1_000) / (performance.now() - startedAt);
    stopping.abort();
  }
  await client.consume(subscription, handle, { ...options, signal: stopping.signal });
  reply({ perSecond });
}

process.on("disconnect", () => process.exit());
process.on("message", (turn: Turn) => void take(turn));
reply({});
