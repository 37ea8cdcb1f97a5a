import { setTimeout as sleep } from "node:timers/promises";

import { createWeirClient } from "../../sdk/node.ts";
import { startClient } from "../support/child-task.ts";
import { cpuSince, type Installation } from "../support/installation.ts";
import { type Version } from "../support/versions.ts";
import type { ConsumerOptions, Report, Totals } from "./consumer-task.ts";

/** A pull subscription and its consumers. */
export interface Workload extends Omit<ConsumerOptions, "root" | "baseUrl" | "token"> {
  readonly backlog: number;
  readonly processes?: number;
  /** Whether its deliveries are ordered. They all have the same key. */
  readonly ordered?: boolean;
  /** How many deliveries at the front of the backlog are isolated. */
  readonly isolated?: number;
}

export interface Drained {
  /** Without isolated deliveries. */
  readonly perSecond: number;
  readonly isolatedPerSecond: number;
  /** How many handlers were running, on average. */
  readonly busyHandlers: number;
  /** The CPU time of each process for one event. */
  readonly micros: Readonly<Record<string, number>>;
}

/** How long a handler takes, unless a case says otherwise. */
export const HANDLER_MS = 5;
/** How long consumers run before they are measured. */
export const WARM_UP_SECONDS = 1;
const PUBLISHED_AT_ONCE = 1_000;
const SAMPLE_MS = 250;

/** The options of the nth client. Clients are spread evenly over the servers. */
export function addressOf({ ports, token }: Installation, nth = 0): { baseUrl: string; token: string } {
  return { baseUrl: `http://127.0.0.1:${ports[nth % ports.length]}`, token };
}

const deliveriesOf = (subscription: string): string =>
  `delivery.delivery where subscription = (select key from delivery.subscription where id = '${subscription}')`;

/** Creates the subscriptions with their backlogs. They share their events, which saves time. */
export async function createBacklogs(weir: Installation, workloads: readonly Workload[]): Promise<void> {
  const client = createWeirClient(addressOf(weir));
  for (const { subscription, backlog, ordered = false } of workloads)
    await client.subscriptions.createSubscription({
      subscriptionId: subscription,
      subscription: { filter: `data.index < ${backlog}`, ordered, destination: { case: "pull", value: {} } },
    });
  const [event, note] = [{ source: "/bench", type: "order.placed", subject: "one" }, "x".repeat(200)];
  for (let first = 0; workloads.some(({ backlog }) => first < backlog); first += PUBLISHED_AT_ONCE)
    await Promise.all(
      Array.from({ length: PUBLISHED_AT_ONCE }, (_, at) =>
        client.publish({ ...event, data: { index: first + at, note } }),
      ),
    );
  const signal = AbortSignal.timeout(300_000);
  for (const { subscription, backlog, isolated = 0 } of workloads) {
    while ((await weir.count(`select count(*) from ${deliveriesOf(subscription)}`)) < backlog)
      await sleep(SAMPLE_MS, undefined, { signal });
    // As after two crashes of a consumer.
    await weir.query(`update delivery.delivery set suspicion = 'ISOLATED', state = 'RETRYING', attempt_count = 2
      where id in (select id from ${deliveriesOf(subscription)} order by due_at, position limit ${isolated})`);
  }
  await weir.query("vacuum analyze");
}

/** Consumer processes. Disposing of them ends them. */
export interface Consumers extends AsyncDisposable {
  /** Returns each one's report. They begin at the first call, and stop at `{ stop: true }`. */
  ask(message?: object): Promise<readonly Report[]>;
}

/** Starts a workload's consumers with a version's SDK. */
export async function startConsumers(
  weir: Installation,
  { root }: Version,
  workload: Workload,
): Promise<Consumers> {
  await using stack = new AsyncDisposableStack();
  const tasks = await Promise.all(
    Array.from({ length: workload.processes ?? 1 }, async (_, nth) => {
      const task: ConsumerOptions = { ...workload, ...addressOf(weir, nth), root };
      return stack.use(await startClient("deliveries/consumer-task.ts", task));
    }),
  );
  const owned = stack.move();
  return {
    ask: (message) => Promise.all(tasks.map((task) => task.ask(message) as Promise<Report>)),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Runs the consumers with a version's SDK, and measures them for `seconds`, or until the backlog is about to run out. */
export async function drain(
  weir: Installation,
  version: Version,
  workload: Workload,
  seconds: number,
): Promise<Drained> {
  const { subscription, backlog } = workload;
  await using consumers = await startConsumers(weir, version, workload);
  async function sample(message?: object) {
    const all = await consumers.ask(message);
    const total = (name: keyof Totals): number => all.reduce((sum, each) => sum + each[name], 0);
    return { total, at: performance.now() };
  }

  await sample();
  await sleep(WARM_UP_SECONDS * 1_000);
  const [cpuBefore, first] = [weir.cpuSeconds(), await sample()];
  let last = first;
  for (let step = 0; last.at - first.at < seconds * 1_000 && last.total("handled") + 2 * step < backlog;) {
    const before = last.total("handled");
    await sleep(SAMPLE_MS);
    last = await sample();
    step = last.total("handled") - before;
  }
  const change = (name: keyof Totals): number => last.total(name) - first.total(name);
  const cpu = { client: change("cpuSeconds"), ...cpuSince(weir, cpuBefore) };
  if (last.total("handled") >= backlog)
    throw new Error("The backlog ran out. Raise --seconds to get a larger one.");

  const handled = (await sample({ stop: true })).total("handled");
  const delivered = await weir.count(
    `select count(*) from ${deliveriesOf(subscription)} and state = 'DELIVERED'`,
  );
  if (delivered !== handled)
    throw new Error(`${handled} events were handled, but ${delivered} acknowledged.`);
  const elapsedMs = last.at - first.at;
  return {
    perSecond: ((change("handled") - change("retried")) * 1_000) / elapsedMs,
    isolatedPerSecond: (change("retried") * 1_000) / elapsedMs,
    busyHandlers: change("busyMs") / elapsedMs,
    micros: Object.fromEntries(
      Object.entries(cpu).map(([name, used]) => [name, (used * 1e6) / change("handled")]),
    ),
  };
}
