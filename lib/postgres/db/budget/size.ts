import { type DatabaseConfig } from "#runtime/settings/database.ts";

import { type PoolPlan, type PoolPlans } from "./pools.ts";

/** The command that a process runs. */
export type ProcessKind = "server" | "workers" | "serve";

/** Two of `serve` fit a pooler for 15 clients. A server and a worker fit a plan with 20, beside superusers and a migration. */
const SMALL_BUDGETS: Readonly<Record<ProcessKind, number>> = { server: 6, workers: 8, serve: 7 };

/** If PostgreSQL allows fewer connections than this, servers and workers default to their small budgets. */
const SMALL_BELOW = 50;

/** The control connection, which no pool can borrow. It runs LISTEN and the short statements of `Database.probes`. */
export const CONTROL_CONNECTIONS = 1;

/** The most connections that a process opens to Weir's database, if PostgreSQL allows `allowed` in all. */
export function budgetSize(
  kind: ProcessKind,
  pools: PoolPlans,
  { url, connections }: Pick<DatabaseConfig, "url" | "connections">,
  allowed: number,
): number {
  const plans = Object.values(pools).filter((plan) => plan.url === url);
  const isSmall = kind === "serve" || allowed < SMALL_BELOW;
  return Math.min(fullSize(plans), connections ?? (isSmall ? raise(SMALL_BUDGETS[kind], plans) : Infinity));
}

/** The budget with which all these pools can be full at once. */
export function fullSize(plans: readonly PoolPlan[]): number {
  return plans.reduce(
    (sum, { poolSize, partOf }) => sum + (partOf === undefined ? poolSize : 0),
    CONTROL_CONNECTIONS,
  );
}

/** The distinct reservations of these pools. */
export function reservationsOf(plans: readonly PoolPlan[]): ReadonlySet<string> {
  return new Set(plans.flatMap(({ reservation }) => reservation ?? []));
}

/**
 * Enlarges a default budget for the pools whose size the operator has set. For example, a budget of 7 with 2 shared
 * connections grows by 8 for a pool of 10.
 */
function raise(size: number, plans: readonly PoolPlan[]): number {
  const shared = size - CONTROL_CONNECTIONS - reservationsOf(plans).size;
  return plans.reduce(
    (sum, { poolSize, isSizeSet }) => sum + (isSizeSet ? Math.max(0, poolSize - shared) : 0),
    size,
  );
}
