import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { DELAYS_MS } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { alternate } from "../support/rounds.ts";
import { currentVersion, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import { type Case, printRounds, startContender } from "./short-rounds.ts";

const TEN = { concurrency: 10 };
const CASES: Readonly<Record<string, Case>> = {
  even: { what: "concurrency 10 with handlers of 5 ms", options: TEN, events: 400, work: [5] },
  uneven: {
    what: "concurrency 10 with handlers of 1 to 50 ms",
    options: TEN,
    events: 300,
    work: [5, 1, 12, 3, 5, 50, 2, 8, 1, 5, 4],
  },
  empty: { what: "the default with an empty handler", options: {}, events: 8_000, work: [0] },
  ordered: {
    what: "one ordered key with an empty handler",
    options: {},
    events: 60,
    work: [0],
    ordered: true,
  },
};

/** Compares the rate of `consume` with a release's. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      rounds: { type: "string", default: "13" },
      only: { type: "string" },
      distances: { type: "string", default: "near" },
    },
  });
  const [names, rounds] = [choose(values.only, Object.keys(CASES)), positive(values, "rounds")];
  const cases = Object.fromEntries(names.map((name) => [name, CASES[name]!]));
  using release = await checkOutReleased(values.against);
  for (const distance of choose(values.distances, ["near", "far"], "distances")) {
    const options = { databaseDelayMs: DELAYS_MS[distance] };
    await using current = await startContender(await currentVersion(), cases, rounds, options);
    await using released = await startContender(await versionAt(release.root), cases, rounds, options);
    for (const name of names) {
      const { ours, theirs } = await alternate(rounds, {
        ours: () => current.measure(name),
        theirs: () => released.measure(name),
      });
      const what = `${CASES[name]!.what}, ${distance}`;
      printRounds({ what, target: { atLeast: 0.95 }, whose: `at ${values.against}` }, ours, theirs);
    }
  }
}
