import { setTimeout as sleep } from "node:timers/promises";

import { InvalidArgumentError } from "commander";

import { createWeirClient, type PublishError } from "../../sdk/index.ts";
import { duration, positiveNumber } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { stopOnSignals } from "../command/stop.ts";
import { openOutput } from "../output/output.ts";
import { formatCount, formatRate, plural, showProgress } from "../output/progress.ts";
import { createOutageNotice } from "./outage.ts";
import { createTraffic, TRAFFIC_TYPES } from "./traffic.ts";

interface Options extends ConnectionOptions {
  readonly rate: number;
  readonly count?: number;
  /** In milliseconds. */
  readonly duration?: number;
  readonly types?: readonly string[];
}

/** Each tick publishes all the events that are due. */
const TICK_MS = 10;
/** How long to wait for outstanding responses after a signal. */
const GRACE_MS = 2_000;
const OUTAGE_CHECK_MS = 250;
/** Percentiles are computed from this many of the latest latencies. */
const MAX_LATENCIES = 100_000;

/** Defines `weir generate`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Send sample events from a simulated shop and warehouse at a steady rate, until Ctrl-C. It then waits up to two " +
        "seconds for outstanding responses.\n\n" +
        "At the end, prints how many events were acknowledged, and the median and 99th percentile of their latency.",
    )
    .option("--rate <n>", "events per second", positiveNumber, 10)
    .option("--count <n>", "stop after this many events", positiveNumber)
    .option("--duration <time>", "stop after this time, such as 30s, 5m or 1h", duration)
    .option(
      "--types <list>",
      "comma-separated event types; unknown types get a minimal payload (default: all built-in types)",
      parseTypes,
    )
    .connectionOptions("the scope events.write")
    .addHelpText("after", `\nBuilt-in types:\n  ${TRAFFIC_TYPES.join("\n  ")}`)
    .exitCodes({
      0: "every event was acknowledged",
      1: "some events were not acknowledged",
      2: "invalid arguments",
    })
    .handler(generate);
}

async function generate(options: Options): Promise<number> {
  const { rate, count = Infinity, duration: limitMs = Infinity, types = TRAFFIC_TYPES } = options;
  const { url, client } = connect(options, createWeirClient);
  const nextEvent = createTraffic(types);

  using stop = stopOnSignals();
  const started = performance.now();
  const latencies: number[] = [];
  let [sent, acknowledged, refused] = [0, 0, 0];
  let firstError: PublishError | undefined;
  const elapsed = (): number => performance.now() - started;
  const line = (): string =>
    `${plural(acknowledged, "event")} acknowledged, ${formatCount(refused)} refused, ${formatRate(acknowledged, elapsed())}`;
  const outage = createOutageNotice(process.stderr, url);
  const ended = new AbortController();
  {
    using _ = showProgress(process.stderr, line);
    await using publisher = client.publisher({ signal: ended.signal });
    const checking = setInterval(() => outage.check(publisher.buffered.events > 0), OUTAGE_CHECK_MS);
    stop.signal.addEventListener("abort", () => setTimeout(() => ended.abort(), GRACE_MS).unref());
    while (sent < count && elapsed() < limitMs && !stop.signal.aborted) {
      const due = Math.min(count, Math.floor((elapsed() / 1_000) * rate) + 1);
      while (sent < due && !stop.signal.aborted) {
        await publisher.ready();
        const at = performance.now();
        sent += 1;
        publisher.publish(nextEvent()).then(
          () => {
            latencies[acknowledged % MAX_LATENCIES] = performance.now() - at;
            acknowledged += 1;
            outage.reset();
          },
          (error: PublishError) => {
            refused += 1;
            firstError ??= error;
          },
        );
      }
      await sleep(TICK_MS);
    }
    await publisher.close();
    clearInterval(checking);
  }
  const sorted = latencies.toSorted((a, b) => a - b);
  const percentile = (part: number): string => formatCount(sorted[Math.floor(sorted.length * part)] ?? 0);
  await openOutput().write(`${line()}, median ${percentile(0.5)} ms, 99 % within ${percentile(0.99)} ms\n`);
  if (firstError !== undefined) process.stderr.write(`First error: ${firstError.message}\n`);
  return refused > 0 ? 1 : 0;
}

function parseTypes(text: string): readonly string[] {
  const types = text.split(",").filter((type) => type !== "");
  if (types.length === 0) throw new InvalidArgumentError("List at least one type.");
  return types;
}
