import { longestRetention, topicTable } from "#kafka/admin/topics.ts";

import { type WorkerContext } from "../context.ts";
import { depthTask } from "../dead-letters/depth.ts";
import { createReconcile } from "../dead-letters/reconcile.ts";
import { type Role } from "../role.ts";
import { historyPartitionsOf } from "./history.ts";
import { createMaintain } from "./role.ts";
import { rowRetentionTasks } from "./row-retention.ts";

/** The maintain role: table partitions, retention, rollups and reconciliation of the dead-letter index. */
export function maintainFeature(context: WorkerContext): Role {
  const { config, telemetry, db, admin } = context;
  const { retention: age, retentionDrop: drop } = config.maintenance;
  const [events, deadLetters] = topicTable(config.topics);
  const log = context.log.scope("maintain");
  return createMaintain({
    db,
    telemetry,
    log,
    facetExtensions: config.facets.extensions,
    retention: age && { age, drop, logMs: () => longestRetention(admin, events) },
    sweep: historyPartitionsOf(context).sweep,
    tasks: [
      depthTask(context),
      ...rowRetentionTasks({
        db,
        admin,
        telemetry,
        topics: config.topics,
        accounting: config.maintenance.accountingRetention,
        auditLog: config.maintenance.auditLogRetention,
      }),
    ],
    reconcile: createReconcile({
      db,
      admin,
      letters: deadLetters,
      owner: { group: config.workers.persistGroup, topic: events.name },
      telemetry,
      log,
    }),
  });
}
