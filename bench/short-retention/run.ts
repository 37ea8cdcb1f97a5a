import { parseArgs } from "node:util";

import { choose, positive } from "../support/options.ts";
import { compareCosts } from "./cost.ts";
import { measureExpiry } from "./expiry.ts";

// `npm run bench -- short`: what the short retention costs storing and searches, and whom the expiry of a day keeps waiting.

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "7" },
      events: { type: "string", default: "1000000" },
    },
  });
  const parts = choose(values.only, ["cost", "expiry"]);
  if (parts.includes("cost")) await compareCosts(positive(values, "rounds"));
  if (parts.includes("expiry")) await measureExpiry(positive(values, "events"));
}
