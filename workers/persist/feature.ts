import { createDeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { type Consumer } from "#event-log/log.ts";
import { traceHandler, traceProducer } from "#event-log/tracing.ts";
import { type LocalScheduler } from "#postgres/deliveries/fan-out.ts";
import { throttleHints } from "#postgres/log/progress-demand.ts";
import { createProgressHints } from "#postgres/log/progress-hints.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { type WorkerContext } from "../context.ts";
import { type Role } from "../role.ts";
import { createPersist } from "./persist.ts";
import { createPersistRole } from "./role.ts";

/** The persist role: consumes the events topic and stores it. */
export function persistFeature(context: WorkerContext, scheduler: LocalScheduler | undefined): Role {
  const { config, telemetry, tracer, workerId, eventLog, producer } = context;
  const { db, store } = context.storing;
  const [events, deadLetters] = eventLog.topics;
  const group = config.workers.persistGroup;
  const log = context.log.scope("persist");
  const persist = createPersist({
    db,
    store,
    scheduler,
    admin: eventLog.admin,
    pulls: context.pulls,
    hints: context.resources.use(throttleHints(createProgressHints(db, log), db)),
    writeDeadLetter: createDeadLetterWriter({
      producer: traceProducer(producer(), tracer),
      topic: deadLetters,
      group,
    }),
    group,
    owner: workerId,
    prepare: (batch) => context.maintenance.prepare(batch),
    telemetry,
    tracer,
    log,
  });
  const createConsumer = (): Consumer =>
    eventLog.createConsumer({
      group,
      topic: events,
      handler: traceHandler(persist, group, tracer),
      batchRecords: config.workers.persistBatchRecords,
      batchWaitMs: config.workers.persistBatchWaitMs,
      drainMs: config.process.drainTimeoutMs,
      stuckMs: config.workers.consumerStuckMs,
    });
  return createPersistRole({
    db,
    worker: workerId,
    createConsumer,
    persist,
    usesOpenSearch: config.opensearch.cluster !== undefined,
    group,
    topic: events.name,
    admin: eventLog.admin,
    appends: eventLogKind(config) === "postgres" ? db.listener : undefined,
    telemetry,
    log,
  });
}
