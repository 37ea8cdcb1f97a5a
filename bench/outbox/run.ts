import { parseArgs } from "node:util";

import { startPlatform } from "../../test/faults/platform.ts";
import { choose, positive } from "../support/options.ts";
import { describeLoad } from "../support/report.ts";
import { compareDrain } from "./drain.ts";
import { EVENTS_PER_SECOND, LATENCY_POSTGRES_SETTINGS, reportLatency } from "./latency.ts";
import { compareRecording } from "./recording.ts";

// `npm run bench -- outbox`: recording and relaying, on a dedicated broker and two PostgreSQL servers with fsync on.

const PARTS = ["recording", "drain", "latency"] as const;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "3" },
      backlog: { type: "string", default: "12000" },
      kept: { type: "string", default: "30000" },
      // The entries of one hour.
      "dead-rows": { type: "string", default: String(3_600 * EVENTS_PER_SECOND) },
      seconds: { type: "string", default: "5" },
    },
  });
  const parts = new Set(choose(values.only, PARTS));
  const [rounds, seconds, deadRows] = [
    positive(values, "rounds"),
    positive(values, "seconds"),
    positive(values, "dead-rows"),
  ];
  const [backlog, kept] = [positive(values, "backlog"), positive(values, "kept")];
  process.stdout.write(
    `${rounds} rounds, events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`,
  );

  await using platform = await startPlatform({ outbox: true, postgresSettings: LATENCY_POSTGRES_SETTINGS });
  if (parts.has("recording")) await compareRecording(platform, rounds);
  if (parts.has("drain")) await compareDrain(platform, { rounds, backlog, kept, deadRows });
  if (parts.has("latency")) await reportLatency(platform, seconds, deadRows);
}
