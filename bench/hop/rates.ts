import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { startClient } from "../support/child-task.ts";
import { install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { ratiosOf } from "../support/rounds.ts";
import { percentile, spreadOf } from "../support/statistics.ts";
import { VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import type { Load } from "./services-task.ts";
import { openVersions, type Services, startServices } from "./services.ts";
import { takeTurn } from "./turns.ts";

// `npm run bench -- rates`: what waiting for batches costs and saves, from a trickle of events to the highest rate.
// bench/README.md describes the options.

const PATHS = ["publish", "outbox", "webhook", "separate", "kafka"] as const;

/** With `callers`, the rate only sets the number of events. */
type Pace = Omit<Load, "count" | "seed">;

const NAMED_LOADS: Readonly<Record<string, Pace>> = {
  swing: { perSecond: 20, peakPerSecond: 1_500 },
  one: { perSecond: 300, callers: 1 },
  few: { perSecond: 1_000, callers: 4 },
  many: { perSecond: 4_000, callers: 500 },
};
const DEFAULT_LOADS = ["20", "60", "200", "300", "400", "600", "1500", ...Object.keys(NAMED_LOADS)];

/** Weir takes over a second to adapt its waits to a load, and it has just been idle during the other version's turn. */
const LEAD_IN_SECONDS = 2;
const WARM_UP_RATE = 600;
/** The cores that the rest of the machine used, including any Kafka. */
const NOISE = "other cores";

interface Contender {
  readonly weir: Installation;
  readonly services: Services;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      only: { type: "string" },
      loads: { type: "string", default: DEFAULT_LOADS.join() },
      "busy-core": { type: "boolean", default: false },
      rounds: { type: "string", default: "5" },
      seconds: { type: "string", default: "3" },
      "warm-up-seconds": { type: "string", default: "8" },
    },
  });
  const loads = new Map(values.loads.split(",").map((name) => [name, paceOf(name)]));
  const [rounds, seconds] = [positive(values, "rounds"), positive(values, "seconds")];
  const warmUp = {
    count: WARM_UP_RATE * positive(values, "warm-up-seconds"),
    perSecond: WARM_UP_RATE,
    seed: 0,
  };
  await using checkouts = new AsyncDisposableStack();
  const versions = await openVersions(values, checkouts);

  for (const path of choose(values.only, PATHS)) {
    await using stack = new AsyncDisposableStack();
    const broker = path === "kafka" ? stack.use(await openBroker()) : undefined;
    const origin = path === "outbox" ? "outbox" : "publish";
    const options = { serve: path !== "separate", ...(path === "outbox" && { outboxDatabase: "postgres" }) };
    const receiving = { origin, subscription: `rates-${path}`, isWebhook: path === "webhook" } as const;
    const contenders: Contender[] = [];
    for (const version of versions.values()) {
      const weir = stack.use(await install(version, broker, {}, options));
      contenders.push({ weir, services: stack.use(await startServices(version, weir, receiving)) });
    }
    await Promise.all(contenders.map(({ services }) => services.send(warmUp)));
    printLine(path, [...versions.keys()], versions.size > 1 ? "  ratio (range)" : "");
    if (values["busy-core"]) stack.use(await startClient("hop/busy-task.ts", {}));
    for (const [name, pace] of loads) {
      const results = new Map(contenders.map((each) => [each, [] as Record<string, number>[]]));
      for (let round = 1; round <= rounds; round++)
        for (const each of round % 2 === 0 ? contenders.toReversed() : contenders)
          results.get(each)!.push(await measure(each, pace, seconds, round));
      printResults(name, [...results.values()]);
    }
  }
}

function paceOf(name: string): Pace {
  const pace = /^[1-9]\d*$/.test(name) ? { perSecond: Number(name) } : NAMED_LOADS[name];
  if (pace === undefined)
    throw new Error(
      `--loads takes a comma-separated list of rates and of: ${Object.keys(NAMED_LOADS).join(", ")}.`,
    );
  return pace;
}

async function measure(
  { weir, services }: Contender,
  pace: Pace,
  seconds: number,
  seed: number,
): Promise<Record<string, number>> {
  const load = { peakPerSecond: pace.perSecond, ...pace, seed };
  const meanRate = (load.perSecond + load.peakPerSecond) / 2;
  const leadIn = "callers" in load ? 0 : LEAD_IN_SECONDS;
  const sending = services.send({ ...load, count: meanRate * (leadIn + seconds) });
  await Promise.race([sending, sleep(leadIn * 1_000)]);
  const { cpu, seconds: elapsed } = await takeTurn(weir, async () => {
    const result = await sending;
    return { ...result, cpuSeconds: (result.cpuSeconds * seconds) / (leadIn + seconds) };
  });
  const result = await sending;
  const latencies = result.latencies.slice(meanRate * leadIn);
  return {
    ...("callers" in load
      ? { "events/s": latencies.length / result.seconds }
      : { "p50, ms": percentile(latencies, 0.5), "p99, ms": percentile(latencies, 0.99) }),
    "CPU, ms an event": ((cpu.weir + cpu.postgres) * 1_000) / latencies.length,
    "cores in all": (cpu.weir + cpu.postgres + cpu.client + cpu.other) / elapsed,
    [NOISE]: Math.max(0, cpu.other / elapsed),
  };
}

/** Prints each version's medians, and the median and range of the rounds' ratios. */
function printResults(load: string, versions: readonly (readonly Record<string, number>[])[]): void {
  for (const what of Object.keys(versions[0]![0]!)) {
    const columns = versions.map((rounds) => rounds.map((figures) => figures[what]!));
    const ratio = what !== NOISE && columns[1] && ratiosOf(columns[0]!, columns[1]);
    printLine(
      `  ${load.padEnd(6)}${what}`,
      columns.map((column) => spreadOf(column).median.toFixed(2)),
      ratio ? `  ${ratio.median.toFixed(2)} (${ratio.min.toFixed(2)}–${ratio.max.toFixed(2)})` : "",
    );
  }
}

function printLine(label: string, cells: readonly string[], ratio: string): void {
  process.stdout.write(`${label.padEnd(26)}${cells.map((cell) => cell.padStart(10)).join("")}${ratio}\n`);
}
