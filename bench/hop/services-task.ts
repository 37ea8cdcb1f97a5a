import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

import pg from "pg";

import type * as Sdk from "../../sdk/node.ts";
import type * as OutboxSdk from "../../sdk/outbox.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import { createRandom } from "../support/random.ts";

// A producer and a consumer, in one process so that they share a clock. It creates the subscription, and answers each
// `Load` with a `LoadResult`.

/** How events are received. */
export interface Receiving {
  readonly isWebhook?: boolean;
  readonly ordered?: boolean;
  /** How many consumers share the subscription. Default 1. */
  readonly consumers?: number;
  readonly options?: { readonly concurrency: number };
}

/** The first message that the process gets. */
export interface ServicesOptions extends Receiving {
  /** The version whose SDK it uses. */
  readonly root: string;
  readonly baseUrl: string;
  readonly token: string;
  readonly subscription: string;
  /** Without it, events are published. */
  readonly outboxUrl: string | undefined;
  /** Whether the producer gives each event a random id. */
  readonly hasId?: boolean;
}

/** Events to send. The same seed gives the same schedule. */
export interface Load {
  readonly count: number;
  readonly perSecond: number;
  /** The rate in the second half of each second, if it differs. */
  readonly peakPerSecond?: number;
  /** Replaces the schedule: so many callers each send their next event as soon as the last one is accepted. */
  readonly callers?: number;
  readonly seed: number;
}

/** What the process measured during a `Load`. */
export interface LoadResult {
  /** Of each event, in milliseconds. */
  readonly latencies: readonly number[];
  /** Until the last event arrived. */
  readonly seconds: number;
  /** Of the producer and the consumers together. */
  readonly cpuSeconds: number;
}

const KEYS = 100;
const NOTE = "x".repeat(200);
const ARRIVAL_TIMEOUT_MS = 60_000;

const given = await taskOptions<ServicesOptions>();
const { root, baseUrl, token, subscription, outboxUrl, ordered = false } = given;
const sdk = (await import(pathToFileURL(join(root, "sdk/node.ts")).href)) as typeof Sdk;
const { createOutbox } = (await import(pathToFileURL(join(root, "sdk/outbox.ts")).href)) as typeof OutboxSdk;
const outbox = createOutbox();
const [producer, consumer] = [
  sdk.createWeirClient({ baseUrl, token }),
  sdk.createWeirClient({ baseUrl, token }),
];
const pool =
  outboxUrl === undefined ? undefined : new pg.Pool({ connectionString: outboxUrl, idleTimeoutMillis: 0 });
/** For each event, by its index: takes the time of its arrival. */
const arrivals: ((time: number) => void)[] = [];

/** Returns the time at which `publish` was called or COMMIT was sent. */
async function send(index: number): Promise<number> {
  const event = {
    ...(given.hasId && { id: randomUUID() }),
    source: "/bench",
    type: subscription,
    subject: `${index % KEYS}`,
    data: { index, note: NOTE },
  };
  const client = await pool?.connect();
  if (client !== undefined) {
    await client.query("begin");
    await outbox.record(client, event);
  }
  const sentAt = performance.now();
  await (client === undefined ? producer.publish(event) : client.query("commit"));
  client?.release();
  return sentAt;
}

/** The milliseconds after which so many events of a load are due. */
function timeOf(events: number, { perSecond, peakPerSecond = perSecond }: Load): number {
  const meanRate = (perSecond + peakPerSecond) / 2;
  const rest = events % meanRate;
  const early = Math.min(rest, perSecond / 2);
  return 1_000 * (Math.floor(events / meanRate) + early / perSecond + (rest - early) / peakPerSecond);
}

/** Sends each event at a random moment of its share of the time, so that none keeps step with a timer of Weir's. */
async function measure(load: Load): Promise<LoadResult> {
  const { count, callers, seed } = load;
  const [cpuBefore, began] = [process.cpuUsage(), performance.now()];
  const random = createRandom(seed);
  using _deadline = setTimeout(
    () => {
      throw new Error(`Some events of ${subscription} did not arrive within a minute.`);
    },
    timeOf(count, load) + ARRIVAL_TIMEOUT_MS,
  );
  const arriving: Promise<number>[] = [];
  async function sendNext(): Promise<void> {
    const arrival = Promise.withResolvers<number>();
    const sent = send(arrivals.push(arrival.resolve) - 1);
    arriving.push(sent.then(async (sentAt) => (await arrival.promise) - sentAt));
    await sent;
  }
  await Promise.all(
    Array.from({ length: callers ?? count }, async (_, place) => {
      if (callers === undefined) await sleep(timeOf(place + random(1_000) / 1_000, load)).then(sendNext);
      else while (arriving.length < count) await sendNext();
    }),
  );
  const latencies = await Promise.all(arriving);
  const { user, system } = process.cpuUsage(cpuBefore);
  return { latencies, seconds: (performance.now() - began) / 1_000, cpuSeconds: (user + system) / 1e6 };
}

function receive(event: unknown): void {
  arrivals[(event as { data: { index: number } }).data.index]!(performance.now());
}

async function listen(): Promise<string> {
  const server = createServer((request, response) => {
    void json(request)
      .then(receive)
      .then(() => response.end());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

await consumer.subscriptions.createSubscription({
  subscriptionId: subscription,
  subscription: {
    filter: `type = "${subscription}"`,
    ordered,
    destination: given.isWebhook
      ? { case: "webhook", value: { url: await listen() } }
      : { case: "pull", value: {} },
  },
});
process.on("disconnect", () => process.exit());
process.on("message", (load: Load) => void measure(load).then(reply));
reply({});
if (!given.isWebhook)
  await Promise.all(
    Array.from({ length: given.consumers ?? 1 }, () =>
      consumer.consume(subscription, receive, given.options),
    ),
  );
