import { join } from "node:path";

import { INBOX_SCENARIOS } from "./inbox-table.ts";
import {
  LIBRARY_SCENARIOS,
  OUTAGE_SCENARIOS,
  SESSION_END_SCENARIOS,
  UNRUN_QUERY_SCENARIOS,
} from "./library-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { SCENARIOS } from "./table.ts";

const NAMES = {
  asyncpg: "AsyncClient with asyncpg",
  asyncio: "AsyncClient with psycopg",
  blocking: "Client",
};

// asyncpg discards PostgreSQL's reason for ending an idle session, and a blocking query cannot be left unrun.
const SHARED = [...INBOX_SCENARIOS, ...LIBRARY_SCENARIOS];
const ASYNCPG = [...SHARED, ...UNRUN_QUERY_SCENARIOS];
const ASYNCIO = [...SHARED, ...UNRUN_QUERY_SCENARIOS, ...SESSION_END_SCENARIOS];
const BLOCKING = [...SHARED, ...SESSION_END_SCENARIOS];

/** The two clients share their scheduler, so the slow tier repeats only the inbox's scenarios with the blocking client. */
const SUITES = {
  slow: [
    ["asyncpg", [...ASYNCPG, ...SCENARIOS]],
    ["blocking", BLOCKING],
  ],
  release: [
    ["asyncpg", OUTAGE_SCENARIOS],
    ["asyncio", [...ASYNCIO, ...OUTAGE_SCENARIOS]],
    ["blocking", [...SCENARIOS, ...OUTAGE_SCENARIOS]],
  ],
  olderLibraries: [
    ["asyncpg", [...ASYNCPG, ...OUTAGE_SCENARIOS]],
    ["asyncio", [...ASYNCIO, ...OUTAGE_SCENARIOS]],
    ["blocking", [...BLOCKING, ...OUTAGE_SCENARIOS]],
  ],
} as const;

/** Adds scenarios to the current suite. `python` is an interpreter that has the package, psycopg and asyncpg. */
export function testPythonScenarios(python: string, suite: "slow" | "release" | "olderLibraries"): void {
  testScenarios(
    SUITES[suite].map(([runtime, scenarios]) => ({
      name: NAMES[runtime],
      command: [python, "-B", join(import.meta.dirname, "python_driver.py"), runtime],
      scenarios,
    })),
  );
}
