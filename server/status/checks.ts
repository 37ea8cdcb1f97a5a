import { type ServerContext } from "../context.ts";
import { checkHold } from "../restores/describe.ts";
import { type CheckpointAges } from "./checkpoint-ages.ts";
import { type Finding, type Report } from "./finding.ts";
import { checkIndices, checkStoring } from "./storing.ts";
import { checkSubscriptions, checkTenants } from "./subscriptions.ts";
import { checkWebhooks } from "./webhooks.ts";
import { checkFaults, checkMaintainRole, checkWorkers } from "./workers.ts";

/** Judges one part of Weir. It runs only while PostgreSQL can be used. */
export interface Check {
  readonly name: string;
  readonly run: (signal: AbortSignal) => Promise<Finding[] | Report>;
  /** The scope that a caller needs to see its result. The default is admin.read. */
  readonly scope?: "subscriptions.read" | "sources.read";
  /** Whether it finds stopped work. ListProblems runs only these. */
  readonly isProgress?: boolean;
}

/** Every check. docs/status.md lists the codes of their findings. */
export function listChecks(context: ServerContext, checkpointAges: CheckpointAges): Check[] {
  const { adminDatabase: database, eventLog, persist } = context;
  const storing = {
    ...persist,
    database,
    admin: eventLog.admin,
    clientId: eventLog.clientId,
    checkpointAges,
  };
  return [
    { name: "restore", isProgress: true, run: () => checkHold(database) },
    { name: "storing", isProgress: true, run: (signal) => checkStoring(storing, signal) },
    { name: "indices", isProgress: true, run: () => checkIndices(database, context.findIndexProblem) },
    { name: "webhooks", isProgress: true, run: (signal) => checkWebhooks(database, signal) },
    { name: "workers", isProgress: true, run: (signal) => checkWorkers(database, signal) },
    { name: "maintain role", isProgress: true, run: (signal) => checkMaintainRole(database, signal) },
    { name: "tasks", isProgress: true, run: (signal) => checkFaults(database, signal) },
    {
      name: "subscriptions",
      scope: "subscriptions.read",
      run: (signal) => checkSubscriptions(database, signal),
    },
    { name: "tenants", scope: "subscriptions.read", run: (signal) => checkTenants(database, signal) },
  ];
}
