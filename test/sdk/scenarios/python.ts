import { join } from "node:path";

import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios, type Variant } from "./runner.ts";
import { type Scenario } from "./scenario.ts";
import { SCENARIOS } from "./table.ts";

/**
 * Adds a tier's scenarios to the current suite. `python` is an interpreter that has the package, psycopg and asyncpg.
 * The two clients share their scheduler, so the slow tier repeats only the inbox's scenarios with the blocking one.
 */
export function testPythonScenarios(python: string, tier: "slow" | "release"): void {
  const variant = (name: string, runtime: string, scenarios: readonly Scenario[]): Variant => ({
    name,
    command: [python, "-B", join(import.meta.dirname, "python_driver.py"), runtime],
    scenarios,
  });
  testScenarios(
    tier === "slow"
      ? [
          variant("AsyncClient with asyncpg", "asyncpg", [...INBOX_SCENARIOS, ...SCENARIOS]),
          variant("Client", "blocking", INBOX_SCENARIOS),
        ]
      : [
          variant("AsyncClient with psycopg", "asyncio", INBOX_SCENARIOS),
          variant("Client", "blocking", SCENARIOS),
        ],
  );
}
