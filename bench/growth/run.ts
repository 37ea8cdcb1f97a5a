import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { choose, positive } from "../support/options.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { currentVersion, versionAt } from "../support/versions.ts";
import { APPLY_NEW, APPLY_UNCHANGED } from "./apply.ts";
import { type GrowthCase } from "./case.ts";
import { CHANGE_OF_ONE } from "./change.ts";
import { EQUAL_NUMBER, SHARED_CONDITION } from "./matching.ts";
import { PYTHON_PUBLISH } from "./python-publish.ts";
import { REDRIVE_AFTER_ERASURE } from "./redrive.ts";
import { SEARCH_AMONG_LARGE } from "./search.ts";

const CASES: Readonly<Record<string, GrowthCase>> = {
  redrive: REDRIVE_AFTER_ERASURE,
  python: PYTHON_PUBLISH,
  search: SEARCH_AMONG_LARGE,
  change: CHANGE_OF_ONE,
  shared: SHARED_CONDITION,
  numbers: EQUAL_NUMBER,
  "apply-unchanged": APPLY_UNCHANGED,
  "apply-new": APPLY_NEW,
};

/** Measures each case at two sizes, beside its plain counterpart. */
export async function run(args: readonly string[]): Promise<void> {
  const { values: flags } = parseArgs({
    args: [...args],
    options: { only: { type: "string" }, at: { type: "string" }, rounds: { type: "string", default: "3" } },
  });
  const [names, rounds] = [choose(flags.only, Object.keys(CASES)), positive(flags, "rounds")];
  using checkout = flags.at === undefined ? undefined : await checkOutReleased(flags.at);
  const version = await (checkout === undefined ? currentVersion() : versionAt(checkout.root));
  for (const name of names) {
    const chosen = CASES[name]!;
    await using stack = new AsyncDisposableStack();
    const prepare = await chosen.start(version, stack);
    for (const size of [chosen.size, 10 * chosen.size]) {
      const { measured, plain } = await alternate(rounds, await prepare(size));
      printRatio({
        what: `${name}: ${chosen.describe(size.toLocaleString("en"))}`,
        unit: chosen.unit,
        target: { atMost: 2 },
        ours: measured,
        theirs: plain,
        whose: chosen.counterpart,
      });
    }
  }
}
