import { parseArgs } from "node:util";
import { timestampMs } from "@bufbuild/protobuf/wkt";

import { RecoveryState } from "#gen/weir/v1/delivery_pb.ts";

import { createEvents } from "../persist/events.ts";
import { positive } from "../support/options.ts";
import { describeLoad, printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { describeAges, latencies, SOURCE } from "./isolation.ts";
import { startDeliveryPlatform } from "./platform.ts";
import { startReceiver } from "./receiver.ts";

// `npm run bench -- cancel`: cancels a paused webhook's backlog by type, and measures another webhook's latency meanwhile.

const TARGET_PER_SECOND = 1_000_000 / 300;
/** The latency is measured in slices of this length until the cancellation has completed. */
const SLICE_SECONDS = 2;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { backlog: { type: "string", default: "1000000" }, seconds: { type: "string", default: "30" } },
  });
  const [backlog, seconds] = [positive(values, "backlog"), positive(values, "seconds")];
  process.stdout.write(`Events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using weir = await startDeliveryPlatform(backlog);
  await using receiver = await startReceiver();
  const { subscriptions, deliveries } = weir.clients;
  const subscription = await weir.subscribe(receiver.url("dead"), backlog);
  await weir.analyze();
  await subscriptions.resumeSubscription({ name: await weir.subscribe(receiver.url("timed"), 0, SOURCE) });
  await latencies(weir, receiver, 5);
  const alone = await latencies(weir, receiver, seconds);

  const filter = `type = "${createEvents(0, 1)[0]!.event.type}"`;
  let recovery = (await deliveries.cancelDeliveries({ subscription, filter, dryRun: false })).recovery!;
  const beside: number[] = [];
  while (recovery.state === RecoveryState.RUNNING) {
    beside.push(...(await latencies(weir, receiver, SLICE_SECONDS)));
    recovery = (await deliveries.getRecovery({ name: recovery.name })).recovery!;
    if (recovery.error !== "") throw new Error(recovery.error);
  }

  const cancelled = Number(recovery.counts!.cancelled);
  const took = (timestampMs(recovery.endTime!) - timestampMs(recovery.startTime!)) / 1_000;
  printRow({
    what: `cancelling ${backlog.toLocaleString("en")} deliveries by type`,
    measured: `${cancelled.toLocaleString("en")} in ${took.toFixed(1)} s`,
    baseline: `${TARGET_PER_SECOND.toFixed(0)}/s: a million in five minutes`,
    ratio: `${(cancelled / took / TARGET_PER_SECOND).toFixed(2)}× that rate`,
    target: "≥ 1×",
    isMet: cancelled === backlog && cancelled / took >= TARGET_PER_SECOND,
  });
  const ratio = percentile(beside, 0.99) / percentile(alone, 0.99);
  printRow({
    what: "another webhook meanwhile",
    measured: describeAges(beside),
    baseline: `${describeAges(alone)}: alone`,
    ratio: `${ratio.toFixed(2)}× the p99`,
    target: "≤ 2×",
    isMet: ratio <= 2,
  });
}
