import { randomUUID } from "node:crypto";
import { hostname } from "node:os";

import { type EventStore } from "#core/store/store.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type EventLog, type Producer } from "#event-log/log.ts";
import { openEventLog } from "#event-log/open.ts";
import { openStoreProvider, type StoreProvider } from "#event-store/index.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { WITHOUT_MAINTAIN } from "#postgres/db/maintainers.ts";
import { createDatabase, createProfile, type Database } from "#postgres/db/pool.ts";
import { observePool, sharedPool, workerPools } from "#postgres/db/budget/pools.ts";
import { type Profile } from "#postgres/db/budget/profile.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type OutboxHost } from "#postgres/outbox/database.ts";
import { type ProcessContext } from "#runtime/process.ts";

/** The groups of settings that a worker reads. */
export const SETTINGS = [
  "process",
  "database",
  "opensearch",
  "facets",
  "kafka",
  "topics",
  "producer",
  "workers",
  "maintenance",
  "webhooks",
  "delivery",
  "deliveryTopics",
  "limits",
  "outbox",
  "tenants",
] as const;

/** The configuration, logger and telemetry of a worker process. */
export type WorkerProcess = ProcessContext<(typeof SETTINGS)[number]>;

/** What the roles of one worker process share. */
export interface WorkerContext extends WorkerProcess {
  /** Identifies this process as the owner of partitions and leases. */
  readonly workerId: string;
  readonly profile: Profile;
  readonly db: Database;
  readonly outboxHost: OutboxHost;
  readonly store: EventStore<Tx>;
  readonly maintenance: StoreMaintenance<Tx>;
  /** Absent if PostgreSQL keeps the events. */
  readonly clusterHealth?: StoreProvider["clusterHealth"];
  readonly eventLog: EventLog;
  /** The shared producer, created on first use. */
  readonly producer: () => Producer;
}

/** Creates the shared clients, which are closed when the process stops. The log and PostgreSQL need not be available yet. */
export async function createWorkerContext(context: WorkerProcess): Promise<WorkerContext> {
  const { config, log, telemetry, tracer, resources } = context;
  const logger = log.scope("postgres");
  const profile = resources.use(createProfile({ ...sharedPool(config, "worker"), logger }));
  const db = resources.use(
    createDatabase({
      ...workerPools(config).write,
      ...(!config.workers.roles.includes("maintain") && { applicationName: WITHOUT_MAINTAIN }),
      settings: sessionSettingsOf(config.opensearch.cluster),
      profile,
      logger,
      tracer,
    }),
  );
  const eventLog = resources.use(
    await openEventLog(config, log, { kind: "worker", profile, listener: db.listener }),
  );
  resources.use(observePool(telemetry, "write", db));

  let sharedProducer: Producer | undefined;
  const producer = (): Producer =>
    (sharedProducer ??= resources.use(
      eventLog.createProducer({ ...config.producer, topics: eventLog.topics, telemetry }),
    ));
  const workerId = `${hostname()}/${process.pid}/${randomUUID().slice(0, 8)}`;
  const outboxHost = { url: config.database.url, pool: db.pool, profile };
  return {
    ...context,
    workerId,
    profile,
    db,
    outboxHost,
    ...(await openStore(context, db)),
    eventLog,
    producer,
  };
}

async function openStore(
  { config, log, telemetry, resources }: WorkerProcess,
  db: Database,
): Promise<Pick<WorkerContext, "store" | "maintenance" | "clusterHealth">> {
  const { retention } = config.maintenance;
  const { storeOn, createMaintenance, clusterHealth } = resources.use(
    await openStoreProvider(config.opensearch.cluster),
  );
  const maintenance = createMaintenance({
    db,
    telemetry,
    log,
    facetExtensions: config.facets.extensions,
    timeBehindMs: config.limits.timeBehindMs,
    retention,
    maxPartitions: config.maintenance.maxTablePartitions,
  });
  return { store: storeOn(db, { retention }), maintenance, clusterHealth };
}
