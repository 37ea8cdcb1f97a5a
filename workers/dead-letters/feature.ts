import { type WorkerContext } from "../context.ts";
import { type Role } from "../role.ts";
import { createRedriveRole } from "./redrive-role.ts";

/** The redrive role: publishes selected dead letters to the events topic again. */
export function redriveFeature(context: WorkerContext): Role {
  const { config, log, telemetry, workerId, db, store, eventLog, producer } = context;
  const [events, deadLetters] = eventLog.topics;
  return createRedriveRole({
    db,
    store,
    admin: eventLog.admin,
    producer: producer(),
    letters: deadLetters,
    owner: {
      group: config.workers.persistGroup,
      topic: events.name,
      partitions: events.partitions,
      maxMessageBytes: events.maxMessageBytes,
    },
    retentionMs: events.retentionMs,
    name: workerId,
    telemetry,
    log: log.scope("redrive"),
  });
}
