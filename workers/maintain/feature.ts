import { type Task } from "#core/store/maintenance.ts";
import { createCopier } from "#event-log/dead-letters/copies.ts";

import { type WorkerContext } from "../context.ts";
import { depthTask } from "../dead-letters/depth.ts";
import { createReconcile } from "../dead-letters/reconcile.ts";
import { createErasureTask } from "../erasures/task.ts";
import { createLogEndWatch } from "../persist/log-end-watch.ts";
import { createRuleConsent } from "../retention/consent.ts";
import { type Role } from "../role.ts";
import { lossesTask } from "./losses.ts";
import { createMaintain } from "./role.ts";
import { rowRetentionTasks } from "./row-retention.ts";
import { sizeTask } from "./size.ts";
import { watermarkTask } from "./watermark.ts";

/** The maintain role: the event store's upkeep, retention, erasures, and the dead letters' index and copies. */
export function maintainFeature(context: WorkerContext): Role {
  const { config, telemetry, db, maintenance: store } = context;
  const { admin, topics, applyRetention } = context.eventLog;
  const [events, deadLetters] = topics;
  const log = context.log.scope("maintain");
  const logRetention: Task | undefined = applyRetention && {
    name: "event log retention",
    everyMs: 0,
    run: (_now, signal) => applyRetention(config.workers.persistGroup, signal),
  };
  const copyDeadLetters = createCopier(db, admin, deadLetters);
  const storing = { db, admin, group: config.workers.persistGroup, topic: events.name };
  // The watermark waits until a new Kafka leader has been checked, which a persist worker with kafkajs cannot do.
  const logEnds: Task = {
    name: "checking the end of the event log",
    everyMs: 0,
    run: createLogEndWatch({ ...storing, telemetry, log }).look,
  };
  return createMaintain({
    db,
    store,
    events: context.store,
    telemetry,
    log,
    consent: createRuleConsent(db, context.store, config.maintenance.retention, log),
    retention: {
      readRule: context.readRetention,
      graceMs: config.maintenance.retentionGraceMs,
      logMs: () => admin.longestRetention(events),
      logStarts: async () => ({ topic: events.name, starts: await admin.logRanges(events.name) }),
    },
    tasks: [
      sizeTask(context),
      depthTask(context),
      ...(applyRetention ? [] : [logEnds]),
      lossesTask(context),
      watermarkTask(storing),
      { name: "copying dead letters", everyMs: 0, run: (_now, signal) => copyDeadLetters(signal) },
      ...(logRetention ? [logRetention] : []),
    ],
    rowRetention: rowRetentionTasks({
      db,
      store,
      admin,
      telemetry,
      topics: { events: events.name, deadLetters: deadLetters.name },
      accounting: config.maintenance.accountingRetention,
      auditLog: config.maintenance.auditLogRetention,
    }),
    erasures: createErasureTask(context),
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
