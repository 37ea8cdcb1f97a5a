import { parseArgs } from "node:util";

import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { type Payloads } from "../persist/events.ts";
import { install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { describeDisk, describeIdle, measureDisk, measureIdle } from "./footprint.ts";
import { describeSearches, type Latencies, measureSearches, SEARCHES, warmUpSearches } from "./searches.ts";
import { type AtRate, describeAtRate, startSteadyLoad, type SteadyLoad, totalOf, warmUp } from "./steady.ts";

// `npm run bench -- small`: what Weir on PostgreSQL alone costs, for this checkout and another commit, counting every
// process. It reads /proc, so it needs Linux. `--only` chooses among these parts:
//   50, 500  From sent to received, the CPU and the peak memory, at that many events a second. Both versions run as
//            `weir serve`. Takes `--rounds` turns of `--seconds`.
//   search   Adds a turn with searches at each of the chosen rates.
//   idle     Statements and fsyncs. Waits `--idle-seconds` after the last event, and then counts for as long.
//   disk     The bytes of an event and its delivery, over `--events` events.
// `--kafka` puts the event log in Kafka. `--also` takes more commits, separated by commas, to run like this checkout.
// `--github` sends payloads like GitHub's, of 6.6 kB on average. It has no searches, and no limit for the disk.

const RATES = [50, 500] as const;
type Rate = (typeof RATES)[number];

const NO_WORSE = { atMost: 1.05 } as const;
const SEARCH_TARGET = { atMost: 1.1 } as const;
/** The limit of `bench -- serve` under full load, because the peak includes the warm-up. */
const MAX_MEBIBYTES = 450;

type Flags = Readonly<Record<keyof typeof VERSION_OPTIONS | "seconds", string>>;

interface Running {
  readonly weir: Installation;
  readonly load: SteadyLoad;
}

interface Turn {
  readonly speed: ReadonlyMap<Rate, AtRate>;
  readonly searches: ReadonlyMap<Rate, Latencies>;
  /** The peak so far of `weir serve`. */
  readonly mebibytes: number;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      also: { type: "string" },
      only: { type: "string" },
      github: { type: "boolean", default: false },
      kafka: { type: "boolean", default: false },
      seconds: { type: "string", default: "10" },
      "idle-seconds": { type: "string", default: "60" },
      events: { type: "string", default: "20000" },
    },
  });
  const parts = choose(values.only, ["50", "500", ...(values.github ? [] : ["search"]), "idle", "disk"]);
  const payloads = values.github ? "github" : undefined;
  const rates = RATES.filter((rate) => parts.includes(`${rate}`));
  if (parts.includes("search") && rates.length === 0)
    throw new Error("Searches need a rate, as in --only 50,search.");
  const [idleSeconds, events] = [positive(values, "idle-seconds"), positive(values, "events")];
  await using broker = values.kafka ? await openBroker() : undefined;
  await using receiver = await startReceiver();
  // Counts hardly vary between rounds.
  const once = { ...values, rounds: "1" };

  if (rates.length > 0)
    await compareSpeed(values, broker, receiver, rates, parts.includes("search"), payloads);
  if (parts.includes("idle")) {
    const idle = await compareVersions(once, describeIdle, (version) =>
      measureIdle(version, broker, receiver, idleSeconds),
    );
    idle.printLimit("idle, statements", "a minute", 400, ({ statements }) => statements);
    idle.printLimit("idle, fsyncs", "a minute", 40, ({ fsyncs }) => fsyncs);
  }
  if (parts.includes("disk")) {
    const disk = await compareVersions(once, describeDisk, (version) =>
      measureDisk(version, broker, receiver, events, payloads),
    );
    if (values.github) return;
    disk.printLimit(
      "an event and its delivery, once the log has let go",
      "bytes",
      2_600,
      ({ store, delivery }) => totalOf(store) + totalOf(delivery),
    );
  }
}

async function compareSpeed(
  flags: Flags,
  broker: BenchBroker | undefined,
  receiver: Receiver,
  rates: readonly Rate[],
  withSearches: boolean,
  payloads: Payloads | undefined,
): Promise<void> {
  const seconds = positive(flags, "seconds");
  await using stack = new AsyncDisposableStack();
  const running = new Map<string, Running>();
  const results = await compareVersions(flags, describeTurn, async (version) => {
    if (!running.has(version.root)) {
      const weir = stack.use(await install(version, broker, {}, { serve: true }));
      const load = stack.use(await startSteadyLoad(weir, receiver, payloads));
      await warmUp(weir, load);
      if (withSearches) await warmUpSearches(weir);
      running.set(version.root, { weir, load });
    }
    return await takeTurn(running.get(version.root)!, rates, seconds, withSearches);
  });
  for (const rate of rates) {
    for (const share of ["p50", "p99"] as const) {
      const what = `sent to received at ${rate}/s, ${share}`;
      results.print(what, "ms", NO_WORSE, ({ speed }) => speed.get(rate)![share]);
    }
    results.print(`CPU at ${rate}/s`, "ms/s", NO_WORSE, ({ speed }) => totalOf(speed.get(rate)!.cpu));
    for (const what of withSearches ? Object.keys(SEARCHES) : [])
      results.print(`${what} at ${rate}/s, p50`, "ms", SEARCH_TARGET, ({ searches }) =>
        searches.get(rate)!.get(what)!,
      );
  }
  results.printLimit("peak memory", "MiB", MAX_MEBIBYTES, ({ mebibytes }) => mebibytes);
}

async function takeTurn(
  { weir, load }: Running,
  rates: readonly Rate[],
  seconds: number,
  withSearches: boolean,
): Promise<Turn> {
  const [speed, searches] = [new Map<Rate, AtRate>(), new Map<Rate, Latencies>()];
  for (const rate of rates) {
    speed.set(rate, await load.send(rate, rate * seconds));
    if (!withSearches) continue;
    const end = performance.now() + seconds * 1_000;
    const [latencies] = await Promise.all([
      measureSearches(weir, () => performance.now() < end),
      load.send(rate, rate * seconds),
    ]);
    searches.set(rate, latencies);
  }
  return { speed, searches, mebibytes: peakMebibytes(weir.server.pid) };
}

function describeTurn({ speed, searches, mebibytes }: Turn): string[] {
  return [
    ...Array.from(speed, ([rate, result]) => `${rate}/s: ${describeAtRate(result)}`),
    ...Array.from(searches, ([rate, latencies]) => `searches at ${rate}/s, ${describeSearches(latencies)}`),
    `peak memory: ${Math.round(mebibytes)} MiB`,
  ];
}
