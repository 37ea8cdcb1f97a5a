import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { addressOf } from "../deliveries/consumers.ts";
import { printRounds, type Round } from "../deliveries/short-rounds.ts";
import type { LoadResult, ServicesOptions } from "../hop/services-task.ts";
import { printTurns, takeTurn, type Turn } from "../hop/turns.ts";
import { poll, STORED } from "../pipeline/measure.ts";
import { startClient } from "../support/child-task.ts";
import { cpuSince, install } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { alternate } from "../support/rounds.ts";
import { currentVersion, type Version, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import type { Load } from "./publisher-task.ts";

// `npm run bench -- publish`: from the SDK's `publish` until the events are stored or handled, for this checkout and
// another commit. Both keep running, and take many short turns.

const ROW = { hasSchema: true, hasExtraFields: true } as const;
const CASES: Readonly<Record<string, Load & { readonly what: string }>> = {
  plain: { what: "publish", events: 3_000, items: 3 },
  schema: { what: "publish with a zod schema", events: 3_000, items: 3, hasSchema: true },
  extra: { what: "publish with a zod schema and extra fields", events: 3_000, items: 3, ...ROW },
  large: { what: "publish with a zod schema and extra fields, large", events: 1_000, items: 55, ...ROW },
  id: { what: "publish with a random id", events: 3_000, items: 3, hasId: true },
};
const WARM_UP_ROUNDS = 3;
const LATENCY_LOAD = { count: 100, perSecond: 100 } as const;
/** Lets a turn include the acknowledgement of its last event. */
const SETTLE_MS = 150;

interface Contender extends AsyncDisposable {
  measureRate(load: Load): Promise<Round>;
  measureLatency(): Promise<Turn>;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      rounds: { type: "string", default: "12" },
      only: { type: "string" },
    },
  });
  const names = choose(values.only, [...Object.keys(CASES), "latency"]);
  const rounds = positive(values, "rounds");
  using release = await checkOutReleased(values.against);
  await using current = await start(await currentVersion());
  await using released = await start(await versionAt(release.root));

  function compare<Result>(
    count: number,
    measure: (contender: Contender) => Promise<Result>,
  ): Promise<Record<"ours" | "theirs", Result[]>> {
    return alternate(count, { ours: () => measure(current), theirs: () => measure(released) });
  }
  await compare(WARM_UP_ROUNDS, (each) => each.measureRate(CASES["plain"]!));
  for (const name of names) {
    const load = CASES[name];
    if (load === undefined) {
      const { ours, theirs } = await compare(rounds, (each) => each.measureLatency());
      const turns = new Map(Object.entries({ current: ours, [values.against]: theirs }));
      printTurns(`a random id, to a handler, ${LATENCY_LOAD.perSecond}/s`, turns);
    } else {
      const { ours, theirs } = await compare(rounds, (each) => each.measureRate(load));
      printRounds(
        { what: load.what, whose: `at ${values.against}`, target: { atLeast: 0.85 } },
        ours,
        theirs,
      );
    }
  }
}

async function start(version: Version): Promise<Contender> {
  await using stack = new AsyncDisposableStack();
  const weir = stack.use(await install(version, undefined, {}, { serve: true }));
  const options = { root: version.root, ...addressOf(weir) };
  const publisher = stack.use(await startClient("publish/publisher-task.ts", options));
  const services = stack.use(
    await startClient("hop/services-task.ts", {
      ...options,
      subscription: "latency",
      outboxUrl: undefined,
      hasId: true,
    } satisfies ServicesOptions),
  );
  let seed = 0;
  const owned = stack.move();
  return {
    async measureRate(load) {
      const goal = (await weir.count(STORED)) + load.events;
      const [before, began] = [weir.cpuSeconds(), performance.now()];
      const { cpuSeconds } = (await publisher.ask(load)) as { cpuSeconds: number };
      await poll(async () => (await weir.count(STORED)) >= goal, 5);
      const perSecond = (load.events * 1_000) / (performance.now() - began);
      const cpu = Object.entries({ client: cpuSeconds, ...cpuSince(weir, before) });
      return {
        perSecond,
        micros: Object.fromEntries(cpu.map(([name, used]) => [name, (used * 1e6) / load.events])),
      };
    },
    measureLatency: () =>
      takeTurn(weir, async () =>
        sleep(SETTLE_MS, (await services.ask({ ...LATENCY_LOAD, seed: ++seed })) as LoadResult),
      ),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
