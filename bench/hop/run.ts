import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { startClient } from "../support/child-task.ts";
import { DELAYS_MS, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { currentVersion, type Version, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import type { Load, Receiving, ServicesOptions } from "./services-task.ts";
import { printRoundTrips, printTurns, takeTurn, type Turn } from "./turns.ts";

// `npm run bench -- hop`: from one service to the next, without a backlog. bench/README.md describes the options.

const CASES = {
  default: {},
  ordered: { ordered: true },
  concurrency: { options: { concurrency: 10 } },
  webhook: { isWebhook: true },
  quiet: {},
  idle: {},
} as const satisfies Record<string, Receiving>;
type Case = keyof typeof CASES;

const WARM_UP_RATE = 100;
/** Lets a turn include the acknowledgement of its last event. */
const SETTLE_MS = 150;

interface Running {
  readonly name: string;
  readonly version: Version;
  readonly weir: Installation;
}

type Timing = Readonly<Record<"rounds" | "seconds" | "rate" | "warmUpSeconds" | "quietSeconds", number>>;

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
  const chosen = choose(values.versions, ["current", "released"], "versions");
  const timing: Timing = {
    rounds: positive(values, "rounds"),
    seconds: positive(values, "seconds"),
    rate: positive(values, "rate"),
    warmUpSeconds: positive(values, "warm-up-seconds"),
    quietSeconds: positive(values, "quiet-seconds"),
  };
  const outboxDatabase = values["same-database"] ? "weir" : "postgres";
  using released = chosen.includes("released") ? await checkOutReleased(values.against) : undefined;
  const versions = new Map<string, Version>();
  if (chosen.includes("current")) versions.set("current", await currentVersion());
  if (released !== undefined) versions.set(values.against, await versionAt(released.root));
  await using broker = values.kafka ? await openBroker() : undefined;

  for (const distance of distances) {
    await using stack = new AsyncDisposableStack();
    const options = {
      serve: !values.separate,
      databaseDelayMs: DELAYS_MS[distance],
      countsRoundTrips: true,
      ...(origins.includes("outbox") && { outboxDatabase }),
    };
    const running: Running[] = [];
    for (const [name, version] of versions)
      running.push({ name, version, weir: stack.use(await install(version, broker, {}, options)) });
    for (const origin of origins) {
      for (const each of cases) {
        const results = await measure(running, origin, each, timing);
        printTurns(`${origin}, ${each}, ${distance}`, results);
        if (values.statements) for (const [name, turns] of results) printRoundTrips(name, turns);
      }
    }
  }
}

/** Runs one case on a subscription of its own, and returns each version's turns. */
async function measure(
  running: readonly Running[],
  origin: "publish" | "outbox",
  which: Case,
  { rounds, seconds, rate, warmUpSeconds, quietSeconds }: Timing,
): Promise<Map<string, Turn[]>> {
  await using stack = new AsyncDisposableStack();
  const subscription = `${origin}-${which}`;
  const starting = running.map(async ({ name, version: { root }, weir }) => {
    const services = await startClient("hop/services-task.ts", {
      ...CASES[which],
      root,
      baseUrl: `http://127.0.0.1:${weir.port}`,
      token: weir.token,
      subscription,
      outboxUrl: origin === "outbox" ? weir.outboxUrl : undefined,
    } satisfies ServicesOptions);
    stack.defer(async () => {
      await services[Symbol.asyncDispose]();
      await weir.clients.subscriptions.deleteSubscription({ name: `subscriptions/${subscription}` });
    });
    const send = async (load: Load): Promise<number[]> =>
      sleep(SETTLE_MS, (await services.ask(load)) as number[]);
    await send({ count: WARM_UP_RATE * warmUpSeconds, perSecond: WARM_UP_RATE, seed: 0 });
    return { name, weir, send, turns: [] as Turn[] };
  });
  const contenders = await Promise.all(starting);

  const quietMs = quietSeconds * 1_000;
  if (which === "idle") {
    await sleep(quietMs);
    await Promise.all(
      contenders.map(async ({ weir, turns }) => turns.push(await takeTurn(weir, () => sleep(quietMs, [])))),
    );
  } else {
    for (let round = 1; round <= rounds; round++) {
      if (which === "quiet") await sleep(quietMs);
      const load = { count: which === "quiet" ? 1 : rate * seconds, perSecond: rate, seed: round };
      for (const { weir, send, turns } of round % 2 === 0 ? contenders.toReversed() : contenders)
        turns.push(await takeTurn(weir, () => send(load)));
    }
  }
  return new Map(contenders.map(({ name, turns }) => [name, turns]));
}
