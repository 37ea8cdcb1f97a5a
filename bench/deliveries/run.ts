import { parseArgs } from "node:util";

import { choose, positive } from "../support/options.ts";
import { describeLoad } from "../support/report.ts";
import { compareBacklogs } from "./drain.ts";
import { compareIsolation } from "./isolation.ts";
import { comparePartitions } from "./partitions.ts";
import { startDeliveryPlatform } from "./platform.ts";
import { compareOldSnapshot } from "./snapshot.ts";
import { compareStoring } from "./storing.ts";

// `npm run bench -- deliver`: webhook delivery on a dedicated broker and PostgreSQL, with fsync on and one worker.

const PARTS = ["storing", "backlog", "isolation", "snapshot", "partitions"] as const;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "3" },
      events: { type: "string", default: "18000" },
      backlog: { type: "string", default: "15000" },
      neighbours: { type: "string", default: "100" },
      waiting: { type: "string", default: "500000" },
      seconds: { type: "string", default: "12" },
    },
  });
  const parts = new Set(choose(values.only, PARTS));
  const [rounds, backlog] = [positive(values, "rounds"), positive(values, "backlog")];
  const isolation = {
    neighbours: positive(values, "neighbours"),
    waiting: positive(values, "waiting"),
    seconds: positive(values, "seconds"),
  };
  process.stdout.write(
    `${rounds} rounds, events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`,
  );

  // Storing rounds are short and their target is close to 100 %, so there are more of them.
  if (parts.delete("storing")) await compareStoring(2 * rounds - 1, positive(values, "events"));
  if (parts.delete("partitions")) await comparePartitions(5 * rounds);
  if (parts.size === 0) return;
  const needed = {
    storing: 0,
    partitions: 0,
    backlog: 10 * backlog,
    isolation: isolation.waiting,
    snapshot: backlog,
  };
  await using weir = await startDeliveryPlatform(Math.max(...[...parts].map((part) => needed[part])));
  if (parts.has("backlog")) await compareBacklogs(weir, backlog);
  if (parts.has("isolation")) await compareIsolation(weir, isolation);
  if (parts.has("snapshot")) await compareOldSnapshot(weir, rounds, backlog);
}
