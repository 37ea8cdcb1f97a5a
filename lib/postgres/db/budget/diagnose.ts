import { type Finding } from "#runtime/finding.ts";

import { type Pooling } from "../sessions/connection.ts";
import { type PoolSettings, servePools, serverPools, workerPools } from "./pools.ts";
import { budgetSize } from "./size.ts";
import { describeShortage, type Slots, SLOTS_REMEDY } from "./slots.ts";

/** Judges for `weir doctor` whether the budgets of these settings fit what the database allows. */
export function judgeBudgets(settings: PoolSettings, slots: Slots, pooling: Pooling): Omit<Finding, "check"> {
  const server = budgetSize("server", serverPools(settings), settings.database, slots.allowed);
  const worker = budgetSize("workers", workerPools(settings), settings.database, slots.allowed);
  const serve = budgetSize("serve", servePools(settings), settings.database, slots.allowed);
  const message = `PostgreSQL allows ${slots.allowed} connections. Each server process uses up to ${server}, and each worker up to ${worker}. \`weir serve\` uses up to ${serve}.`;
  if (slots.free <= 0)
    return { status: "problem", message: `${message} ${describeShortage(slots)}`, remedy: SLOTS_REMEDY };
  if (server + worker > slots.allowed) {
    const mayBeForServe = settings.database.connections !== undefined && serve <= slots.allowed;
    return {
      status: mayBeForServe ? "note" : "problem",
      message: `${message} A server and a worker do not fit together.`,
      remedy: SLOTS_REMEDY,
    };
  }
  if (pooling === "none") return { status: "ok", message };
  return {
    status: "note",
    message: `${message} The pooler may allow fewer, and does not tell its limit.`,
    remedy:
      "Check that it admits all processes together (max_client_conn and pool_size in PgBouncer). If not, lower WEIR_DATABASE_CONNECTIONS, or run `weir serve`.",
  };
}
