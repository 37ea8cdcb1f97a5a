import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

import type * as Sdk from "../../sdk/index.ts";
import { cpuSince, install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { compareVersions, type Version, VERSION_OPTIONS } from "../support/versions.ts";

interface Result {
  readonly perSecond: number;
  /** The CPU time of each process for one event. */
  readonly micros: Readonly<Record<string, number>>;
}

const PUBLISHED_AT_ONCE = 500;

/** Drains a pull subscription with a handler that returns at once. Each version uses its own server and its own SDK. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      events: { type: "string", default: "20000" },
      concurrency: { type: "string" },
    },
  });
  const concurrency =
    values.concurrency === undefined
      ? undefined
      : positive({ concurrency: values.concurrency }, "concurrency");
  const comparison = await compareVersions<Result>(
    values,
    ({ perSecond, micros }) => [
      `${Math.round(perSecond)} events/s`,
      `µs of CPU per event: ${listRounded(micros)}`,
    ],
    (version) => drain(version, positive(values, "events"), concurrency),
  );
  const target = { atLeast: concurrency === undefined ? 8 : 1 };
  comparison.print("draining a backlog with consume", "events/s", target, ({ perSecond }) => perSecond);
}

async function drain(version: Version, events: number, concurrency: number | undefined): Promise<Result> {
  await using weir = await install(version, undefined);
  const sdk = (await import(pathToFileURL(join(version.root, "sdk/index.ts")).href)) as typeof Sdk;
  const client = sdk.createWeirClient({ baseUrl: `http://127.0.0.1:${weir.port}`, token: weir.token });
  await client.subscriptions.createSubscription({
    subscriptionId: "bench",
    subscription: { filter: 'source = "/bench"', destination: { case: "pull", value: {} } },
  });
  const publish = (): Promise<unknown> =>
    client.publish({
      source: "/bench",
      type: "order.placed",
      subject: crypto.randomUUID(),
      data: { note: "x".repeat(200) },
    });
  for (let left = events; left > 0; left -= PUBLISHED_AT_ONCE)
    await Promise.all(Array.from({ length: Math.min(left, PUBLISHED_AT_ONCE) }, publish));
  while ((await weir.count("select count(*) from delivery.delivery")) < events) await sleep(100);
  await weir.query("analyze");

  const stop = new AbortController();
  let handled = 0;
  const [before, ownBefore, startedAt] = [weir.cpuSeconds(), process.cpuUsage(), performance.now()];
  await client.consume("bench", () => ++handled === events && stop.abort(), {
    concurrency,
    signal: stop.signal,
  });
  const perSecond = (events * 1_000) / (performance.now() - startedAt);
  const { user, system } = process.cpuUsage(ownBefore);
  const seconds = { ...cpuSince(weir, before), client: (user + system) / 1e6 };
  const delivered = await weir.count("select count(*) from delivery.delivery where state = 'DELIVERED'");
  if (delivered !== events) throw new Error(`Only ${delivered} of ${events} events were acknowledged.`);
  const micros = Object.entries(seconds).map(([name, used]) => [name, (used * 1e6) / events] as const);
  return { perSecond, micros: Object.fromEntries(micros) };
}
