import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { DELAYS_MS, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { type Version, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import type { LoadResult, Receiving } from "./services-task.ts";
import { openVersions, startServices } from "./services.ts";
import { printRoundTrips, printTurns, takeTurn, type Turn } from "./turns.ts";

// `npm run bench -- hop`: from one service to the next, without a backlog. bench/README.md describes the options.

const CASES = {
  default: {},
  ordered: { ordered: true },
  concurrency: { options: { concurrency: 10 } },
  three: { consumers: 3 },
  webhook: { isWebhook: true },
  quiet: {},
  idle: {},
} as const satisfies Record<string, Receiving>;
type Case = keyof typeof CASES;

const MIN_WARM_UP_RATE = 100;

interface Running {
  readonly name: string;
  readonly version: Version;
  readonly weir: Installation;
}

interface Timing extends Readonly<Record<"rounds" | "seconds" | "warmUpSeconds" | "quietSeconds", number>> {
  readonly rates: readonly number[];
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      only: { type: "string", default: "default,ordered,concurrency" },
      from: { type: "string" },
      distances: { type: "string" },
      separate: { type: "boolean", default: false },
      kafka: { type: "boolean", default: false },
      "same-database": { type: "boolean", default: false },
      direct: { type: "boolean", default: false },
      statements: { type: "boolean", default: false },
      rate: { type: "string", default: "20" },
      seconds: { type: "string", default: "3" },
      "warm-up-seconds": { type: "string", default: "3" },
      "quiet-seconds": { type: "string", default: "60" },
    },
  });
  const cases = choose(values.only, Object.keys(CASES) as Case[]);
  const origins = choose(values.from, ["publish", "outbox"], "from");
  const distances = choose(values.distances, ["near", "far"], "distances");
  const timing: Timing = {
    rounds: positive(values, "rounds"),
    seconds: positive(values, "seconds"),
    rates: values.rate.split(",").map((rate) => positive({ rate }, "rate")),
    warmUpSeconds: positive(values, "warm-up-seconds"),
    quietSeconds: positive(values, "quiet-seconds"),
  };
  const outboxDatabase = values["same-database"] ? "weir" : "postgres";
  await using checkouts = new AsyncDisposableStack();
  const versions = await openVersions(values, checkouts);
  await using broker = values.kafka ? await openBroker() : undefined;

  for (const distance of distances) {
    await using stack = new AsyncDisposableStack();
    const options = {
      serve: !values.separate,
      databaseDelayMs: DELAYS_MS[distance],
      countsRoundTrips: !values.direct,
      ...(origins.includes("outbox") && { outboxDatabase }),
    };
    const running: Running[] = [];
    for (const [name, version] of versions)
      running.push({ name, version, weir: stack.use(await install(version, broker, {}, options)) });
    for (const origin of origins) {
      for (const each of cases) {
        for await (const { rate, results } of measure(running, origin, each, timing)) {
          printTurns(`${origin}, ${each}, ${distance}${rate ? `, ${rate}/s` : ""}`, results);
          if (values.statements) for (const [name, turns] of results) printRoundTrips(name, turns);
        }
      }
    }
  }
}

/** Runs one case on a subscription of its own, and yields each version's turns at each rate. */
async function* measure(
  running: readonly Running[],
  origin: "publish" | "outbox",
  which: Case,
  { rounds, seconds, rates, warmUpSeconds, quietSeconds }: Timing,
): AsyncGenerator<{ rate?: number; results: Map<string, Turn[]> }> {
  await using stack = new AsyncDisposableStack();
  const subscription = `${origin}-${which}`;
  const starting = running.map(async ({ name, version, weir }) => {
    const { send } = stack.use(await startServices(version, weir, { ...CASES[which], origin, subscription }));
    const perSecond = Math.max(MIN_WARM_UP_RATE, ...rates);
    await send({ count: perSecond * warmUpSeconds, perSecond, seed: 0 });
    return { name, weir, send, turns: [] as Turn[] };
  });
  const contenders = await Promise.all(starting);

  const takeResults = (): Map<string, Turn[]> =>
    new Map(contenders.map(({ name, turns }) => [name, turns.splice(0)]));
  const quietMs = quietSeconds * 1_000;
  if (which === "idle") {
    const idle = (): Promise<LoadResult> =>
      sleep(quietMs, { latencies: [], seconds: quietSeconds, cpuSeconds: 0 });
    await idle();
    await Promise.all(contenders.map(async ({ weir, turns }) => turns.push(await takeTurn(weir, idle))));
    yield { results: takeResults() };
    return;
  }
  for (const rate of rates) {
    for (let round = 1; round <= rounds; round++) {
      if (which === "quiet") await sleep(quietMs);
      const load = { count: which === "quiet" ? 1 : rate * seconds, perSecond: rate, seed: round };
      for (const { weir, send, turns } of round % 2 === 0 ? contenders.toReversed() : contenders)
        turns.push(await takeTurn(weir, () => send(load)));
    }
    yield { ...(which !== "quiet" && { rate }), results: takeResults() };
  }
}
