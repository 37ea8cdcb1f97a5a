import { type Database } from "#postgres/db/pool.ts";
import type pg from "pg";
import { beforeAll, vi } from "vitest";

import { useDatabase } from "./fixture.ts";

/** A node of an executed plan, as auto_explain reports it. */
export interface PlanNode {
  readonly "Node Type": string;
  readonly "Relation Name"?: string;
  readonly "Index Name"?: string;
  readonly "Index Cond"?: string;
  readonly Filter?: string;
  readonly "Actual Loops": number;
  /** The average per loop. */
  readonly "Actual Rows": number;
  readonly "Rows Removed by Filter"?: number;
  readonly Plans?: readonly PlanNode[];
}

/**
 * Like {@link useDatabase}, for a suite that depends on the planner's statistics. The planner does without the newest
 * events if reading them takes half a second, so `AbortSignal.timeout` never fires in such a suite.
 */
export function useDatabaseWithFullStatistics(): ReturnType<typeof useDatabase> {
  beforeAll(() => {
    const timeout = vi.spyOn(AbortSignal, "timeout").mockImplementation(() => new AbortController().signal);
    return () => timeout.mockRestore();
  });
  return useDatabase();
}

const ENABLE_AUTO_EXPLAIN = `
load 'auto_explain';
set auto_explain.log_min_duration = 0;
set auto_explain.log_analyze = on;
set auto_explain.log_timing = off;
set auto_explain.log_format = json;
set auto_explain.log_level = notice`;

/**
 * Runs statements and returns the executed nodes of the plans that they actually used. EXPLAIN would replan them for
 * the given values.
 */
export async function plansOf(
  db: Database,
  statements: readonly pg.QueryConfig[],
): Promise<readonly PlanNode[]> {
  const nodes: PlanNode[] = [];
  const visit = (node: PlanNode): void => {
    if (node["Actual Loops"] === 0) return;
    nodes.push(node);
    node.Plans?.forEach(visit);
  };
  const client = await db.pool.connect();
  try {
    await client.query(ENABLE_AUTO_EXPLAIN);
    client.on("notice", ({ message = "" }) => {
      visit((JSON.parse(message.slice(message.indexOf("{"))) as { readonly Plan: PlanNode }).Plan);
    });
    for (const statement of statements) await client.query(statement);
  } finally {
    client.release(true);
  }
  return nodes;
}

/** The number of event rows read. */
export function rowsRead(nodes: readonly PlanNode[]): number {
  return nodes
    .filter((node) => node["Relation Name"]?.startsWith("event_"))
    .reduce(
      (sum, node) =>
        sum + (node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0)) * node["Actual Loops"],
      0,
    );
}
