import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";

import { type LibraryName } from "../../support/outbox/inbox-libraries.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { createProject } from "../../support/sdk/installed.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import {
  LIBRARY_SCENARIOS,
  OUTAGE_SCENARIOS,
  SESSION_END_SCENARIOS,
  SHUTDOWN_SCENARIOS,
  UNRUN_QUERY_SCENARIOS,
} from "./library-table.ts";
import { type Variant } from "./runner.suite.ts";
import { type Scenario, type Step } from "./scenario.ts";

/** The TypeScript SDK with a library from `folder`. It runs the library's own scenarios, and these others. */
export function variantOf(
  library: LibraryName,
  others: readonly Scenario[],
  folder: string = import.meta.dirname,
): Variant {
  return {
    name: `TypeScript with ${library}`,
    command: [process.execPath, join(import.meta.dirname, "typescript-driver.ts"), library, folder],
    scenarios: [
      ...LIBRARY_SCENARIOS,
      ...others,
      ...(/Kysely|Drizzle/.test(library) ? UNRUN_QUERY_SCENARIOS : []),
      ...(["pg", "Drizzle on pg"].includes(library) ? SESSION_END_SCENARIOS : []),
    ],
  };
}

/** The inbox's whole conformance suite for a library. */
export function conformanceOf(library: LibraryName, folder?: string): Variant {
  // The inbox finds the size of these pools by waiting, as a scenario of OUTAGE_SCENARIOS shows.
  const hidesPoolSize = /Kysely|function/.test(library);
  const rows = INBOX_SCENARIOS.filter(({ poolSize }) => !hidesPoolSize || poolSize === undefined)
    // A reserved connection of postgres.js 3 ends the process if it is used after it has closed. The guide warns of that.
    .filter(({ steps }) => library !== "Kysely on postgres.js" || !steps?.includes("killConnections"))
    .map((row) => (library.endsWith("postgres.js") ? withOutcomeAfterKill(row) : row));
  return variantOf(library, [...OUTAGE_SCENARIOS, ...rows, ...SHUTDOWN_SCENARIOS], folder);
}

/**
 * postgres.js reports a closed connection while the handler still hangs, so the scenario can wait for its outcome there. If the
 * handler went on sooner, a query could fail on the closing connection, and `end` of postgres.js 3 would wait for that query for ever.
 */
function withOutcomeAfterKill(row: Scenario): Scenario {
  const steps = (row.steps ?? []).flatMap((step): Step[] =>
    step === "killConnections" ? [step, { until: row.outcome }] : [step],
  );
  return { ...row, steps };
}

/** Installs packages before the current suite, and returns their folder. */
export function installForSuite(packages: readonly string[]): string {
  const project = createProject();
  beforeAll(async () => void (await project.install(packages)), INSTALL_MS);
  afterAll(() => project[Symbol.dispose]());
  return project.folder;
}
