import { topicTable } from "#kafka/admin/topics.ts";

import { type WorkerContext } from "../context.ts";
import { createReconcile } from "../dead-letters/reconcile.ts";
import { type Role } from "../role.ts";
import { historyPartitionsOf } from "./history.ts";
import { createMaintain } from "./role.ts";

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
    retention: age && { age, drop, logMs: events.retentionMs },
    sweep: historyPartitionsOf(context).sweep,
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
