import { randomUUID } from "node:crypto";
import { hostname } from "node:os";

import { type ReadRetention } from "#core/retention/rule.ts";
import { type EventStore } from "#core/store/store.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type EventLog, type Producer } from "#event-log/log.ts";
import { openEventLog } from "#event-log/open.ts";
import { openStoreProvider, type StoreProvider } from "#event-store/index.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { type Budget, createBudget, observePool } from "#postgres/db/budget/budget.ts";
import { workerPools } from "#postgres/db/budget/pools.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type LocalPulls } from "#postgres/deliveries/fan-out.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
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
export type WorkerProcess = ProcessContext<(typeof SETTINGS)[number]> & {
  /** Present if the worker shares its connections with a server. */
  readonly budget?: Budget;
  /** The event log, if the server and the workers share a process. */
  readonly eventLog?: EventLog;
  /** Present if the server and the workers share a process. */
  readonly pulls?: LocalPulls;
};

/** What the roles of one worker process share. */
export interface WorkerContext extends WorkerProcess {
  /** Identifies this process as the owner of partitions and leases. */
  readonly workerId: string;
  readonly budget: Budget;
  /** The pool for background work, which can wait behind searches. */
  readonly db: Database;
  readonly store: EventStore<Tx>;
  /** The same for storing, which has a connection reserved. */
  readonly storing: Pick<WorkerContext, "db" | "store">;
  readonly maintenance: StoreMaintenance<Tx>;
  readonly readRetention: ReadRetention;
  /** Absent if PostgreSQL keeps the events. */
  readonly clusterHealth?: StoreProvider["clusterHealth"];
  /** Absent if PostgreSQL keeps the events. */
  readonly checkForLosses?: StoreProvider["checkForLosses"];
  readonly eventLog: EventLog;
  /** The shared producer, created on first use. */
  readonly producer: () => Producer;
}

/** Creates the shared clients, which are closed when the process stops. The log and PostgreSQL need not be available yet. */
export async function createWorkerContext(context: WorkerProcess): Promise<WorkerContext> {
  const { config, log, telemetry, tracer, resources } = context;
  const settings = sessionSettingsOf(config.opensearch.cluster);
  const budget =
    context.budget ??
    resources.use(createBudget({ kind: "workers", pools: workerPools(config), config, settings, log }));
  const db = budget.open("maintain", { tracer });
  const storingDb = budget.open("write", { tracer });
  const eventLog = context.eventLog ?? resources.use(await openEventLog(config, log, budget));
  resources.use(observePool(telemetry, "write", storingDb));

  let sharedProducer: Producer | undefined;
  const producer = (): Producer =>
    (sharedProducer ??= resources.use(
      eventLog.createProducer({ ...config.producer, topics: eventLog.topics, telemetry }),
    ));
  const workerId = `${hostname()}/${process.pid}/${randomUUID().slice(0, 8)}`;
  return {
    ...context,
    workerId,
    budget,
    db,
    ...(await openStore(context, db, storingDb)),
    eventLog,
    producer,
  };
}

async function openStore(
  { config, log, telemetry, resources }: WorkerProcess,
  db: Database,
  storingDb: Database,
): Promise<
  Pick<
    WorkerContext,
    "store" | "storing" | "maintenance" | "readRetention" | "clusterHealth" | "checkForLosses"
  >
> {
  // Storing must not wait for the rule in force. It uses the period only to size a partition or an index that is missing.
  const retention = config.maintenance.retention.age;
  const readRetention: ReadRetention = () => readRuleInForce(db, config.maintenance.retention);
  const { storeOn, createMaintenance, clusterHealth, checkForLosses } = resources.use(
    await openStoreProvider(config.opensearch.cluster),
  );
  const maintenance = createMaintenance({
    db,
    storingDb,
    telemetry,
    log,
    facetExtensions: config.facets.extensions,
    timeBehindMs: config.limits.timeBehindMs,
    retention,
    readRetention,
    maxPartitions: config.maintenance.maxTablePartitions,
  });
  const options = { retention, facetExtensions: config.facets.extensions };
  const storing = { db: storingDb, store: storeOn(storingDb, options) };
  return { store: storeOn(db, options), storing, maintenance, readRetention, clusterHealth, checkForLosses };
}
