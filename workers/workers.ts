import { createChoiceWatch } from "#event-store/watch.ts";
import { createFaultReporter } from "#postgres/consumers/fault-reporter.ts";
import { probe, probeWrites } from "#postgres/db/health/probe.ts";
import { listenForActivity } from "#postgres/log/progress-hints.ts";
import { type LocalScheduler } from "#postgres/deliveries/fan-out.ts";
import { becomeOriginal, findPlace } from "#postgres/restores/copies.ts";
import { listProcessFaults } from "#runtime/process-faults.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Service, withStartLimit } from "#runtime/service.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { createWorkerContext, type WorkerContext, type WorkerProcess } from "./context.ts";
import { redriveFeature } from "./dead-letters/feature.ts";
import { deliverFeature } from "./deliveries/feature.ts";
import { maintainFeature } from "./maintain/feature.ts";
import { relayFeature } from "./outbox/feature.ts";
import { persistFeature } from "./persist/feature.ts";
import { type Role } from "./role.ts";
import { createSchemaGate } from "./schema-gate.ts";
import { indexFeature } from "./search/feature.ts";
import { createStatusPage } from "./status-page.ts";

type RoleName = WorkerProcess["config"]["workers"]["roles"][number];

type Feature = (context: WorkerContext, scheduler: LocalScheduler | undefined) => Role;

/** The features, by their role names in WEIR_WORKER_ROLES. */
const FEATURES: Readonly<Record<Exclude<RoleName, "deliver">, Feature>> = {
  persist: persistFeature,
  index: indexFeature,
  redrive: redriveFeature,
  maintain: maintainFeature,
  relay: relayFeature,
};

/** See {@link createWorkers}. */
export interface Workers {
  /** In start order. Those of a nested list stop concurrently. */
  readonly services: readonly (Service | readonly Service[])[];
  readonly roles: readonly Role[];
}

/**
 * Assembles a worker from its roles. If the log or PostgreSQL is unavailable, it reports that and keeps retrying. Several workers
 * can run side by side and share the topic's partitions.
 *
 * @param startLimitMs how long start-up waits for PostgreSQL before it fails. Default: without a limit.
 */
export async function createWorkers(worker: WorkerProcess, startLimitMs?: number): Promise<Workers> {
  const context = await createWorkerContext(worker);
  const { config, log, telemetry, stopping, db, eventLog, clusterHealth } = context;
  // It comes first, because storing hands new deliveries to its scheduler.
  const deliver = config.workers.roles.includes("deliver") ? deliverFeature(context) : undefined;
  const roles = [...new Set(config.workers.roles)].map((name) =>
    name === "deliver" ? deliver!.role : FEATURES[name](context, deliver?.scheduler),
  );
  context.resources.use(listenForActivity(db.listener));
  const schema = createSchemaGate(db, log.scope("schema"));
  const tooLate = `PostgreSQL became unavailable during start-up, and did not return in time. To find the cause, run: ${weirCommand("doctor")}`;
  const shares = eventLogKind(config) === "kafka" || config.outbox.outboxes.length > 0;
  const onOriginal = async (): Promise<void> =>
    becomeOriginal(db.probes, shares ? await findPlace(db.probes, config.database.url) : undefined);
  const gates = [schema, createChoiceWatch(db, config, { onOriginal })].map((gate) =>
    startLimitMs === undefined ? gate : withStartLimit(gate, startLimitMs, tooLate),
  );
  // The roles stop concurrently, so one that is finishing a long statement does not delay the release of partitions.
  const services = [...gates, [...roles, createFaultReporter(db, log, roles)]];
  if (config.workers.port === undefined) return { services, roles };
  const page = createStatusPage({
    host: config.process.host,
    port: config.workers.port,
    roles,
    dependencies: {
      event_log: () => eventLog.admin.probe(eventLog.topics.map(({ name }) => name)),
      postgresql: async () => (await probe(db))?.text ?? (await probeWrites(db)),
      ...(clusterHealth && { opensearch: async () => (await clusterHealth()).reason }),
    },
    logKind: eventLogKind(config),
    notes: () => [schema.ahead ?? [], listProcessFaults().map(({ message }) => message)].flat(),
    telemetry,
    stopping,
    log: log.scope("status"),
  });
  return { services: [page, ...services], roles };
}
