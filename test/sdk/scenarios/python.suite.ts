import { join } from "node:path";

import { INBOX_SCENARIOS } from "./inbox-table.ts";
import {
  LIBRARY_SCENARIOS,
  OUTAGE_SCENARIOS,
  SESSION_END_SCENARIOS,
  SHUTDOWN_SCENARIOS,
  UNRUN_QUERY_SCENARIOS,
} from "./library-table.ts";
import {
  FAILOVER_SCENARIOS,
  OWN_TRANSACTION_SCENARIOS,
  PERMIT_SCENARIOS,
  RECOVERY_SCENARIOS,
  SHARING_SCENARIOS,
} from "./pool-table.ts";
import { PYTHON_OUTAGE_SCENARIOS } from "./python-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { type Scenario } from "./scenario.ts";
import { SCENARIOS } from "./table.ts";

/** Many scenarios of the release tier only wait for a time limit. */
const RELEASE_CONCURRENCY = 10;

const NAMES = {
  asyncpg: "AsyncClient with asyncpg",
  asyncio: "AsyncClient with psycopg",
  blocking: "Client",
  django: "Django",
  "django-pool": "Django with its pool",
  "sqlalchemy-psycopg": "SQLAlchemy with psycopg",
  "sqlalchemy-psycopg2": "SQLAlchemy with psycopg2",
  "sqlalchemy-asyncio": "SQLAlchemy with asynchronous psycopg",
  "sqlalchemy-asyncpg": "SQLAlchemy with asyncpg",
};

// asyncpg and psycopg2 discard PostgreSQL's reason for ending an idle session, and a blocking query cannot be left unrun.
const SHARED = [...INBOX_SCENARIOS, ...LIBRARY_SCENARIOS];
const ASYNCPG = [...SHARED, ...UNRUN_QUERY_SCENARIOS];
const ASYNCIO = [...SHARED, ...UNRUN_QUERY_SCENARIOS, ...SESSION_END_SCENARIOS];
const BLOCKING = [...SHARED, ...SESSION_END_SCENARIOS];

/** For a pool with a limit. By default, a Python consumer would not run more handlers than it has permits. */
const PERMITS = [
  ...SHARING_SCENARIOS,
  ...PERMIT_SCENARIOS.map((row) => ({ ...row, options: { ...row.options, concurrency: 3 } })),
];
/** These wait for a time limit or a backoff. */
const OUTAGES = [
  ...OUTAGE_SCENARIOS,
  ...PYTHON_OUTAGE_SCENARIOS,
  ...RECOVERY_SCENARIOS,
  ...FAILOVER_SCENARIOS,
  ...SHUTDOWN_SCENARIOS,
];
const RELEASE = [...OUTAGES, ...PERMITS];

/** Neither a session nor Django's models can serve the events of a batch concurrently. */
const forOrm = (scenarios: readonly Scenario[], more = RELEASE): Scenario[] =>
  [...scenarios, ...more].filter(({ handler }) => handler !== "allSettled");
/** An abandoned handler, a caught SQL error and a lost connection depend most on the ORM. */
const ORM_SAMPLE = SHARED.filter(({ title }) =>
  /hangInSql, one|caught SQL error|killed connection/.test(title),
);
/** What these rows vary is in code that both clients share, and other rows take the same path through the database library. */
const VARIATIONS =
  /, loop\)|oneReturningError|markAllHandled skips|returns a postponement|fail rolls back|ordered key|each type/;
const BLOCKING_SAMPLE = BLOCKING.filter(({ title }) => !VARIATIONS.test(title));

/** The two clients share their scheduler, so the slow tier repeats only the inbox's scenarios with the blocking client. */
const SUITES = {
  slow: [
    ["asyncpg", [...ASYNCPG, ...RECOVERY_SCENARIOS, ...SCENARIOS]],
    ["blocking", [...BLOCKING_SAMPLE, ...SHARING_SCENARIOS]],
    ["django-pool", ORM_SAMPLE],
    ["sqlalchemy-psycopg2", ORM_SAMPLE],
    ["sqlalchemy-asyncpg", ORM_SAMPLE],
  ],
  release: [
    ["asyncpg", RELEASE],
    ["asyncio", [...ASYNCIO, ...RELEASE, ...OWN_TRANSACTION_SCENARIOS]],
    ["blocking", [...SCENARIOS, ...RELEASE, ...OWN_TRANSACTION_SCENARIOS]],
  ],
  olderLibraries: [
    ["asyncio", [...ASYNCIO, ...OUTAGES]],
    ["blocking", [...BLOCKING, ...OUTAGES]],
  ],
  orms: [
    ["django", forOrm(BLOCKING, OUTAGES)],
    ["django-pool", forOrm(BLOCKING)],
    ["sqlalchemy-psycopg", forOrm(BLOCKING)],
    ["sqlalchemy-psycopg2", forOrm(SHARED)],
    ["sqlalchemy-asyncio", forOrm(ASYNCIO)],
    ["sqlalchemy-asyncpg", forOrm(ASYNCPG)],
  ],
} as const;

/** Adds scenarios to the current suite. `python` is an interpreter that has the package and the database libraries. */
export function testPythonScenarios(
  python: string,
  suite: "slow" | "release" | "olderLibraries" | "orms",
): void {
  testScenarios(
    SUITES[suite].map(([runtime, scenarios]) => ({
      name: NAMES[runtime],
      command: [python, "-B", join(import.meta.dirname, "python_driver.py"), runtime],
      scenarios,
    })),
    suite === "slow" ? undefined : RELEASE_CONCURRENCY,
  );
}
