import { readFileSync } from "node:fs";

import { printRow } from "../support/report.ts";
import { describeRates } from "../support/rounds.ts";
import { spreadOf, spreadOfAll } from "../support/statistics.ts";
import { type DeliveryPlatform } from "./platform.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// The receiver measures every rate, from the first request to the last.

/** Compares draining a backlog with draining one ten times as large. */
export async function compareBacklogs(weir: DeliveryPlatform, backlog: number): Promise<void> {
  await using receiver = await startReceiver();
  await drain(weir, receiver, backlog);
  // The small backlog runs before and after, so that neither the worker's age nor the table's size favours one side.
  const before = await drain(weir, receiver, backlog);
  const large = await drain(weir, receiver, 10 * backlog);
  const small = [before, await drain(weir, receiver, backlog)];

  const sizes = `${(10 * backlog).toLocaleString("en")} waiting compared with ${backlog.toLocaleString("en")}`;
  const rates = small.map(({ perSecond }) => perSecond);
  const rateRatio = large.perSecond / spreadOf(rates).median;
  printRow({
    what: `delivery rate with ${sizes}`,
    measured: `${Math.round(large.perSecond).toLocaleString("en")} deliveries/s`,
    baseline: describeRates(rates, "deliveries"),
    ratio: `${(rateRatio * 100).toFixed(1)} %`,
    target: "≥ 80 %",
    isMet: rateRatio >= 0.8,
  });
  // Only the earlier run counts, because the worker may keep memory that it needed for the large backlog.
  if (before.peakMiB === undefined || large.peakMiB === undefined) return;
  const memoryRatio = large.peakMiB / before.peakMiB;
  printRow({
    what: `the worker's peak resident memory with ${sizes}`,
    measured: `${large.peakMiB.toFixed(0)} MiB`,
    baseline: `${before.peakMiB.toFixed(0)} MiB`,
    ratio: `${(memoryRatio * 100).toFixed(1)} %`,
    target: "≤ 120 %",
    isMet: memoryRatio <= 1.2,
  });
}

async function drain(
  weir: DeliveryPlatform,
  receiver: Receiver,
  backlog: number,
): Promise<{ perSecond: number; peakMiB: number | undefined }> {
  const { subscriptions } = weir.clients;
  const name = await weir.subscribe(receiver.url("fast"), backlog);
  await weir.analyze();
  const memory: (number | undefined)[] = [];
  using _sampling = setInterval(() => memory.push(residentMiB(weir.platform.pid("worker"))), 100);
  await subscriptions.resumeSubscription({ name });
  const { perSecond } = await receiver.arrivals(backlog);
  await subscriptions.pauseSubscription({ name });
  return { perSecond, peakMiB: spreadOfAll(memory)?.max };
}

/** Undefined on systems without /proc. */
function residentMiB(pid: number): number | undefined {
  if (process.platform !== "linux") return undefined;
  return Number(/VmRSS:\s*(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) / 1_024;
}
