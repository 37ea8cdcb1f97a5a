import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { startClient } from "../support/child-task.ts";
import { install } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { currentVersion, type Version, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import { addressOf, createBacklogs } from "./consumers.ts";
import type { Turn } from "./handlers-task.ts";

const TEN = { concurrency: 10 };
const CASES: Readonly<Record<string, Omit<Turn, "subscription"> & { readonly what: string }>> = {
  even: { what: "concurrency 10 with handlers of 5 ms", options: TEN, events: 400, durationsMs: [5] },
  uneven: {
    what: "concurrency 10 with handlers of 1 to 50 ms",
    options: TEN,
    events: 300,
    durationsMs: [5, 1, 12, 3, 5, 50, 2, 8, 1, 5, 4],
  },
  empty: { what: "the default with an empty handler", options: {}, events: 2_400, durationsMs: [0] },
};
/** A consumer that stops finishes what it has prefetched, at most. */
const MAX_PREFETCHED = 500;

/** Compares the rate of `consume` with a release's, in turns so short that the machine's speed hardly changes between them. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      rounds: { type: "string", default: "13" },
      only: { type: "string" },
    },
  });
  const [names, rounds] = [choose(values.only, Object.keys(CASES)), positive(values, "rounds")];
  const workloads = names.map((subscription) => {
    const { events, options } = CASES[subscription]!;
    const backlog = (rounds + 1) * (1.25 * events + (options.concurrency ?? MAX_PREFETCHED));
    return { subscription, backlog, handlerMs: 0, options };
  });
  await using stack = new AsyncDisposableStack();
  async function start(version: Version): Promise<(name: string) => Promise<number>> {
    const weir = stack.use(await install(version, undefined, {}));
    await createBacklogs(weir, workloads);
    const options = { root: version.root, ...addressOf(weir) };
    const task = stack.use(await startClient("deliveries/handlers-task.ts", options));
    return async (subscription) =>
      ((await task.ask({ ...CASES[subscription], subscription })) as { perSecond: number }).perSecond;
  }
  const ours = await start(await currentVersion());
  const theirs = await start(await versionAt(stack.use(await checkOutReleased(values.against)).root));
  for (const name of names)
    printRatio({
      what: CASES[name]!.what,
      unit: "events/s",
      target: { atLeast: 0.95 },
      whose: `at ${values.against}`,
      ...(await alternate(rounds, { ours: () => ours(name), theirs: () => theirs(name) })),
    });
}
