import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { CircuitState, Lane } from "#gen/weir/v1/subscription_pb.ts";

import { cloudEvent } from "../../sdk/index.ts";
import { printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { type DeliveryPlatform } from "./platform.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

export interface IsolationOptions {
  /** The number of dead endpoints, and of slow ones. */
  readonly neighbours: number;
  /** The backlog of one slow endpoint. */
  readonly waiting: number;
  /** The length of each measurement. */
  readonly seconds: number;
}

/** The source of the events that {@link latencies} sends. */
export const SOURCE = "/healthy";
const EVENTS_PER_SECOND = 100;
/** The other neighbours' backlog, which lasts a slow endpoint longer than the run. */
const NEIGHBOUR_BACKLOG = 300;
/** Long enough for circuits to open and for slow endpoints to reach the slow lane and finish their first requests. */
const ONSET_SECONDS = 12;

/** Measures a healthy endpoint's latency, from CreateEvent to its request, alone and then beside failing endpoints. */
export async function compareIsolation(
  weir: DeliveryPlatform,
  { neighbours, waiting, seconds }: IsolationOptions,
): Promise<void> {
  const { subscriptions } = weir.clients;
  await using healthy = await startReceiver();
  await using failing = await startReceiver();
  const names: string[] = [];
  for (let index = 0; index < neighbours; index++) {
    names.push(await weir.subscribe(failing.url("slow"), index === 0 ? waiting : NEIGHBOUR_BACKLOG));
    names.push(await weir.subscribe(failing.url("dead"), NEIGHBOUR_BACKLOG));
  }
  await weir.analyze();
  await subscriptions.resumeSubscription({ name: await weir.subscribe(healthy.url("timed"), 0, SOURCE) });

  await latencies(weir, healthy, Math.min(seconds, 5));
  const alone = await latencies(weir, healthy, seconds);
  const resumeAll = async (): Promise<void> => {
    for (const name of names) await subscriptions.resumeSubscription({ name });
  };
  const [onset] = await Promise.all([latencies(weir, healthy, ONSET_SECONDS), resumeAll()]);
  const beside = await latencies(weir, healthy, seconds);

  let [open, slow] = [0, 0];
  for (const name of names) {
    const { health } = (await subscriptions.getSubscription({ name })).subscription!;
    if (health?.circuit !== CircuitState.CLOSED) open += 1;
    if (health?.lane === Lane.SLOW) slow += 1;
    await subscriptions.pauseSubscription({ name });
  }
  const p99 = percentile(alone, 0.99);
  const limit = Math.max(1.5 * p99, p99 + 50);
  const print = (when: string, ages: readonly number[], notes: readonly string[] = []): void =>
    printRow({
      what: `a healthy endpoint beside ${neighbours} dead and ${neighbours} ten-second ones, one with ${waiting.toLocaleString("en")} waiting: ${when}`,
      measured: describeAges(ages),
      baseline: `${describeAges(alone)}: alone`,
      ratio: `${(percentile(ages, 0.99) / p99).toFixed(2)}× the p99`,
      target: `≤ 1.5× or 50 ms more (${limit.toFixed(0)} ms)`,
      isMet: percentile(ages, 0.99) <= limit,
      notes,
    });
  print(`the first ${ONSET_SECONDS} s, in which they all start to fail`, onset);
  print(`the next ${seconds} s`, beside, [
    `at the end, ${open} circuits were open and ${slow} webhooks in the slow lane`,
  ]);
}

function describeAges(ages: readonly number[]): string {
  return `p50 ${percentile(ages, 0.5)} ms, p99 ${percentile(ages, 0.99)} ms of ${ages.length} events`;
}

/** An event's time is when it was due to be sent, so a stall counts for every event that it delays. */
export async function latencies(
  { clients }: Pick<DeliveryPlatform, "clients">,
  receiver: Receiver,
  seconds: number,
  attributes: Pick<Parameters<typeof cloudEvent>[0], "type" | "extensions"> = { type: "bench" },
): Promise<number[]> {
  const [count, began] = [seconds * EVENTS_PER_SECOND, Date.now()];
  const sending = Array.from({ length: count }, async (_, index) => {
    const time = new Date(began + (index * 1_000) / EVENTS_PER_SECOND);
    await sleep(Math.max(0, time.getTime() - Date.now()));
    await clients.ingest.createEvent({
      event: cloudEvent({ id: randomUUID(), source: SOURCE, time, ...attributes }),
    });
  });
  await Promise.all(sending);
  return (await receiver.arrivals(count)).ages.map(Math.round);
}
