import { parseArgs } from "node:util";

import { choose } from "../support/options.ts";
import { describeLoad } from "../support/report.ts";
import { measure as cloudevents } from "./cloudevents.ts";
import { measure as duplicateKeys } from "./duplicate-keys.ts";
import { measure as filter } from "./filter.ts";
import { measure as sdk } from "./sdk.ts";
import { measure as search } from "./search.ts";

// `npm run bench -- timings`: how the time of parsers and queues grows with their worst-case input. It needs no services.

const TIMINGS = { cloudevents, "duplicate-keys": duplicateKeys, filter, sdk, search };

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({ args: [...args], options: { only: { type: "string" } } });
  for (const group of choose(values.only, Object.keys(TIMINGS) as (keyof typeof TIMINGS)[])) {
    process.stdout.write(`${group}\n`);
    for (const { name, ratio, limit } of await TIMINGS[group]())
      process.stdout.write(
        `${ratio <= limit ? "met   " : "MISSED"}  ${ratio.toFixed(1).padStart(6)}×, target ≤ ${limit}×  ${name}\n`,
      );
    process.stdout.write("\n");
  }
  process.stdout.write(`load ${describeLoad()}\n`);
}
