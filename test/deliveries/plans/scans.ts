import { createReadStream, statSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { type PlanNode } from "../../support/postgres/plans.ts";
import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";

/** One place where a statement's plan reads the table of deliveries, whether or not it was reached. */
export interface Scan {
  readonly statement: string;
  readonly node: PlanNode;
  readonly rowsRead: number;
}

/** A PostgreSQL that gathers no statistics by itself, and logs the plan of every statement. */
export interface ExplainingPostgres extends AsyncDisposable {
  /** The superuser's. */
  readonly url: string;
  /** Returns the scans of all sessions while `work` runs. */
  scansDuring(work: () => Promise<void>): Promise<Scan[]>;
}

/** Marks a statement of the test itself, whose scans are left out. */
export const SET_UP = "/* set-up */";

const SETTINGS = {
  ...NOT_DURABLE,
  autovacuum: "off",
  session_preload_libraries: "auto_explain",
  "auto_explain.log_min_duration": "0",
  "auto_explain.log_analyze": "on",
  "auto_explain.log_timing": "off",
  "auto_explain.log_format": "json",
  "auto_explain.log_parameter_max_length": "0",
};

export async function startExplainingPostgres(): Promise<ExplainingPostgres> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-plans-");
  stack.defer(remove);
  const { urlOf, stop } = await startLocalPostgres(folder, SETTINGS);
  stack.defer(stop);
  const owned = stack.move();
  const logFile = join(folder, "postgres.log");
  return {
    url: urlOf("postgres"),
    async scansDuring(work) {
      const start = statSync(logFile).size;
      await work();
      const log = await text(createReadStream(logFile, { start }));
      return (log.match(/^\t\{$.*?^\t\}$/gms) ?? []).flatMap((json) => {
        const logged = JSON.parse(json) as { "Query Text": string; Plan: PlanNode };
        return logged["Query Text"].includes(SET_UP) ? [] : scansOf(logged["Query Text"], logged.Plan);
      });
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

function scansOf(statement: string, node: PlanNode): Scan[] {
  const below = (node.Plans ?? []).flatMap((child) => scansOf(statement, child));
  if (node["Relation Name"] !== "delivery" || !node["Node Type"].endsWith("Scan")) return below;
  const rowsRead = (node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0)) * node["Actual Loops"];
  return [{ statement, node, rowsRead }, ...below];
}
