import { randomInt } from "node:crypto";
import { expect, onTestFailed, test } from "vitest";

import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type ClusterOptions, type ClusterResult, tortureCluster } from "./cluster.ts";
import { DELIVER_SETTINGS, type DeliverOptions, tortureDelivery } from "./deliver.ts";
import { PAID_EVERY } from "./senders.ts";

/** Runs a short form of `npm run torture -- cluster`, with each fault once unless `kills` is given. */
export async function runCluster(
  options: Pick<ClusterOptions, "eventLog" | "events" | "parts"> & Partial<ClusterOptions>,
): Promise<ClusterResult> {
  const seed = randomInt(2 ** 31);
  const say = (line: string): void => void process.stderr.write(`  faults: ${line}\n`);
  say(`seed ${seed}`);
  const result = await tortureCluster({
    kills: options.parts.length,
    poison: options.events / 100,
    tails: 4,
    seed,
    say,
    ...options,
  });
  say(JSON.stringify(result));
  return result;
}

/** Declares the test that every acknowledged event is stored and delivered, although parts of a cluster fail. */
export function testClusterFaults(
  options: Pick<ClusterOptions, "eventLog" | "events" | "partitions" | "parts">,
): void {
  const { events, parts } = options;
  test(`${events} events are stored once, tailed and delivered in order, and every offset is accounted for, after these faults: ${parts.join(", ")}`, async () => {
    const result = await runCluster(options);

    expect(result).toMatchObject({
      isWell: true,
      rows: events,
      subscriptions: { all: { accepted: events }, ordered: { accepted: events / PAID_EVERY } },
    });
    expect(Object.keys(result.killed)).toEqual(parts);
  }, 600_000);
}

/** Declares the test that every event is delivered, although the worker is killed. */
export function testDeliveryKills({ events, kills }: Pick<DeliverOptions, "events" | "kills">): void {
  test(`${events} events reach 105 flaky webhooks through ${kills} SIGKILLs of the worker, and repeat only under the same webhook-id`, async () => {
    await using fixture = await startDeliveryFixture({ workers: false, env: DELIVER_SETTINGS });
    const { weir } = fixture;
    let worker = await weir.startWorker();
    const target = {
      baseUrl: weir.baseUrl,
      databaseUrl: weir.databaseUrl,
      token: await weir.token(),
      async killAndRestart() {
        worker.kill();
        await worker.exited;
        worker = await weir.startWorker();
      },
    };
    const seed = randomInt(2 ** 31);

    const result = await tortureDelivery(target, {
      events,
      customers: 100,
      kills,
      parts: ["worker"],
      seed,
      say() {},
    });

    onTestFailed(() => void process.stderr.write(`${JSON.stringify({ seed, ...result })}\n`));
    expect(result).toMatchObject({
      isWell: true,
      killed: { worker: kills },
      subscriptions: { all: { accepted: events, deliveries: { DELIVERED: events } } },
    });
    expect(result.subscriptions["all"]?.failed).toBeGreaterThan(0);
  }, 240_000);
}
