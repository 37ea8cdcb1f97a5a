import { checkCapacity } from "../accounting/capacity.ts";
import { checkRowGroups } from "../accounting/row-groups.ts";
import { checkConsumers } from "../consumers/check.ts";
import { logTimeoutMs } from "../consumers/snapshot.ts";
import { type ServerContext } from "../context.ts";
import { checkDeadLetters } from "../dead-letters/check.ts";
import { checkDeliverRole } from "../deliveries/monitor.ts";
import { checkExpectedRetention } from "../expectations/retention.ts";
import { checkKeys } from "../keys/check.ts";
import { checkOutboxes } from "../outbox/check.ts";
import { checkCatchUps } from "../recoveries/check.ts";
import { checkHold } from "../restores/describe.ts";
import { checkSources } from "../sources/check.ts";
import { type CheckpointAges } from "./checkpoint-ages.ts";
import { type StatusFinding, type Report } from "./finding.ts";
import { checkNode } from "./node.ts";
import { checkIndices, checkStoring } from "./storing.ts";
import { checkSubscriptions, checkTenants } from "./subscriptions.ts";
import { checkCompaction, checkPartitions } from "./topics.ts";
import { checkVacuum } from "./vacuum.ts";
import { checkWebhooks } from "./webhooks.ts";
import { checkFaults, checkMaintainRole, checkWorkers } from "./workers.ts";

/** Judges one part of Weir. It runs only while PostgreSQL can be read. */
export interface Check {
  readonly name: string;
  readonly run: (signal: AbortSignal) => Promise<StatusFinding[] | Report>;
  /** The scope that a caller needs to see its result. The default is admin.read. */
  readonly scope?: "admin.read" | "subscriptions.read" | "sources.read";
  /** Whether it finds stopped work. These checks share the summary "progress". */
  readonly isProgress?: boolean;
  /** Whether it relies on what workers write, as all checks of progress do. It would blame them if PostgreSQL rejects writes. */
  readonly needsWrites?: boolean;
}

/**
 * Every check. docs/operating/runbook.md lists the codes of their findings.
 *
 * @param maxListed limits the long lists of findings. By default, they are short enough for a person to read.
 */
export function listChecks(
  context: ServerContext,
  checkpointAges: CheckpointAges,
  maxListed?: number,
): Check[] {
  const { adminDatabase: database, queueDatabase, eventLog, persist } = context;
  const storing = {
    ...persist,
    database,
    admin: eventLog.admin,
    clientId: eventLog.clientId,
    checkpointAges,
  };
  const retention = { database, store: context.storeOn(database), topic: persist.topic };
  return [
    { name: "restore", isProgress: true, run: (signal) => checkHold(storing, signal) },
    { name: "storing", isProgress: true, run: (signal) => checkStoring(storing, signal) },
    { name: "partitions", isProgress: true, run: () => checkPartitions(eventLog, logTimeoutMs(database)) },
    { name: "compaction", isProgress: true, run: () => checkCompaction(eventLog, logTimeoutMs(database)) },
    { name: "indices", isProgress: true, run: () => checkIndices(database, context.findIndexProblem) },
    { name: "webhooks", isProgress: true, run: (signal) => checkWebhooks(queueDatabase, signal) },
    { name: "workers", isProgress: true, run: (signal) => checkWorkers(database, signal) },
    { name: "maintain role", isProgress: true, run: (signal) => checkMaintainRole(database, signal) },
    { name: "tasks", isProgress: true, run: (signal) => checkFaults(database, signal) },
    {
      name: "subscriptions",
      scope: "subscriptions.read",
      run: (signal) => checkSubscriptions(queueDatabase, signal, maxListed),
    },
    {
      name: "catch-ups",
      scope: "subscriptions.read",
      needsWrites: true,
      run: (signal) => checkCatchUps(database, signal, maxListed),
    },
    {
      name: "expectations",
      scope: "subscriptions.read",
      run: (signal) => checkExpectedRetention(retention, signal),
    },
    { name: "tenants", scope: "subscriptions.read", run: (signal) => checkTenants(queueDatabase, signal) },
    { name: "deliver role", needsWrites: true, run: (signal) => checkDeliverRole(queueDatabase, signal) },
    { name: "consumers", needsWrites: true, run: (signal) => checkConsumers(storing, signal) },
    ...(context.compareGroups ? [{ name: "row groups", run: () => checkRowGroups(database) }] : []),
    { name: "dead letters", run: () => checkDeadLetters(context) },
    { name: "outboxes", run: (signal) => checkOutboxes(context, signal) },
    { name: "sources", scope: "sources.read", run: (signal) => checkSources(database, signal) },
    { name: "key expiry", run: () => checkKeys(database, maxListed) },
    { name: "node", run: () => Promise.resolve(checkNode()) },
    { name: "vacuum", run: () => checkVacuum(database) },
    { name: "capacity", run: (signal) => checkCapacity(database, context.config.database.capacity, signal) },
  ];
}
