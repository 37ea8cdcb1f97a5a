import { parseArgs } from "node:util";

import {
  type BacklogDatabase,
  drain,
  startBacklogDatabase,
} from "../../test/deliveries/reference/backlog.ts";
import { type Settings } from "../../test/deliveries/reference/commands.ts";
import { PLAIN } from "../../test/deliveries/reference/pairs.ts";
import { positive } from "../support/options.ts";
import { describeSpread, printRow } from "../support/report.ts";
import { alternate, ratiosOf } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";

// `npm run bench -- hot-keys`: how long pulls take to get past the backlog of one key, to an event of another key.

const CASES: Readonly<Record<string, Partial<Settings>>> = {
  coalescing: { kind: "coalescing pull" },
  expiring: { maxAge: 1 },
};

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { events: { type: "string", default: "2000" }, rounds: { type: "string", default: "3" } },
  });
  const events = positive(values, "events");
  await using backlogs = await startBacklogDatabase(false);
  for (const [what, options] of Object.entries(CASES))
    for (const size of [events, 10 * events]) {
      const times = await alternate(positive(values, "rounds"), {
        ordered: () => measure(backlogs, { ...PLAIN, ...options, ordered: true }, size),
        unordered: () => measure(backlogs, { ...PLAIN, ...options }, size),
      });
      const ratio = ratiosOf(times.ordered, times.unordered);
      printRow({
        what: `${what} ${size.toLocaleString("en")} waiting events of one key of an ordered subscription`,
        measured: `${describeSpread(spreadOf(times.ordered))} ms`,
        baseline: `${describeSpread(spreadOf(times.unordered))} ms without an order`,
        ratio: describeSpread(ratio, 2),
        target: "≤ 2",
        isMet: ratio.median <= 2,
      });
    }
}

async function measure(backlogs: BacklogDatabase, settings: Settings, size: number): Promise<number> {
  const backlog = { settings, keys: "one hot key" } as const;
  await using real = await backlogs.build(backlog, size);
  const startedAt = performance.now();
  await drain(real, backlog);
  return performance.now() - startedAt;
}
