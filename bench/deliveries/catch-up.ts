import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";

import { RecoveryState } from "#gen/weir/v1/delivery_pb.ts";

import { runOnce } from "../../test/support/database.ts";
import { positive } from "../support/options.ts";
import { describeLoad, printRow } from "../support/report.ts";
import { startDeliveryPlatform } from "./platform.ts";
import { startReceiver } from "./receiver.ts";

// `npm run bench -- catch-up`: compares the rates of two ordered catch-ups, of which one is ten times as long. A consumer pulls
// meanwhile, and PostgreSQL's statistics know only another subscription.

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { events: { type: "string", default: "200000" } },
  });
  const events = positive(values, "events");
  const fewer = Math.ceil(events / 10);
  process.stdout.write(`Events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  const baseline = await measureRate(fewer);
  const rate = await measureRate(events);
  printRow({
    what: `catching up on ${events.toLocaleString("en")} events`,
    measured: `${rate.toFixed(0)}/s`,
    baseline: `${baseline.toFixed(0)}/s: ${fewer.toLocaleString("en")} events`,
    ratio: `${(rate / baseline).toFixed(2)}× that rate`,
    target: "≥ 0.67×",
    isMet: rate / baseline >= 2 / 3,
  });
}

/** Returns how many deliveries a second were queued. */
async function measureRate(events: number): Promise<number> {
  await using weir = await startDeliveryPlatform(events);
  const { subscriptions, deliveries } = weir.clients;
  await runOnce(weir.platform.databaseUrl, "alter table delivery.delivery set (autovacuum_enabled = off)");
  await using receiver = await startReceiver();
  await weir.subscribe(receiver.url("dead"), 2_000);
  await weir.analyze();

  const subscription = "subscriptions/catch-up";
  await subscriptions.createSubscription({
    subscriptionId: "catch-up",
    subscription: { ordered: true, destination: { case: "pull", value: {} } },
    startTime: timestampFromMs(Date.now() - 3_600_000),
  });
  for (let ackIds: string[] = []; ; await sleep(200)) {
    const pulled = await deliveries.pullDeliveries({ subscription, ackIds });
    ackIds = pulled.deliveries.map(({ ackId }) => ackId);
    const { recoveries } = await deliveries.listRecoveries({ parent: subscription });
    const { state, error, counts, startTime, endTime } = recoveries[0]!;
    if (error !== "") throw new Error(error);
    if (state === RecoveryState.RUNNING) continue;
    if (counts!.created < events) throw new Error(`Only ${counts!.created} of ${events} events were queued.`);
    return (events * 1_000) / (timestampMs(endTime!) - timestampMs(startTime!));
  }
}
