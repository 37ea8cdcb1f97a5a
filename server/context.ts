import { type EventStore } from "#core/store/store.ts";
import { type TenantLimits } from "#core/tenants/limits.ts";
import { createKeyring } from "#destinations/keyring.ts";
import { type EventLog, type Producer } from "#event-log/log.ts";
import { openEventLog } from "#event-log/open.ts";
import { type Topic } from "#event-log/topics.ts";
import { openStoreProvider, SEARCH_SETTINGS, type StoreProvider } from "#event-store/index.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { type Budget, createBudget, observePool, type PoolOptions } from "#postgres/db/budget/budget.ts";
import { type ServerPool, serverPools } from "#postgres/db/budget/pools.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createPublicTypes, type PublicTypes } from "#postgres/event-types/public-types.ts";
import { loadKeys, saveUses } from "#postgres/keys/keys.ts";
import { createProgress, type Progress } from "#postgres/log/progress.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { loadSources } from "#postgres/sources/sources.ts";
import { findOwnLimits } from "#postgres/tenants/tenants.ts";
import { findTokens } from "#postgres/tenants/tokens.ts";
import { findViewerKeys } from "#postgres/tenants/viewer-keys.ts";
import { QUEUE_SETTINGS } from "#postgres/subscriptions/queue.ts";
import { type Config } from "#runtime/config.ts";
import { type ProcessContext } from "#runtime/process.ts";

import { type SharedPulls } from "./deliveries/pull/shared-with-workers.ts";
import { createSchemaRunner, type SchemaRunner } from "./event-types/schema-runner.ts";
import { createSchemaWatch, type SchemaWatch } from "./health/schema-watch.ts";
import { shuttingDown } from "./http/serving.ts";
import { createKeyUses, type KeyUses } from "./keys/uses.ts";
import { createKeyVerifier, type KeyVerifier } from "./keys/verifier.ts";
import { openOutboxes, type Outboxes } from "./outbox/outboxes.ts";
import { createAdminLimiter, type AdminLimiter } from "./rpc/admin-limiter.ts";
import { createErrorMapper, type ErrorMapper } from "./rpc/error-mapper.ts";
import { createLinkBase, type LinkBaseOf } from "./rpc/link-base.ts";
import { createLoadedSources, type LoadedSources } from "./sources/loaded.ts";
import { loadWebhookDefaults } from "./subscriptions/webhook-defaults.ts";
import { createSharedSemaphore } from "./tenants/shares.ts";
import { createTokenLookup, createViewerKeys } from "./tenants/token-lookup.ts";
import { createTenantTokens, type TenantTokens } from "./tenants/tokens.ts";
import { createViewerOf, type ViewerOf } from "./tenants/viewer.ts";

/** The groups of settings that the server reads. */
export const SETTINGS = [
  "process",
  "http",
  "jwt",
  "limits",
  "database",
  "opensearch",
  "search",
  "facets",
  "tail",
  "admin",
  "console",
  "tenants",
  "portal",
  "kafka",
  "topics",
  "producer",
  "progress",
  "workers",
  "webhooks",
  "outbox",
] as const;

/** The settings, logger, telemetry and lifecycle of the server process. It has `jwt` if it accepts JSON Web Tokens. */
export type ServerProcess = ProcessContext<Exclude<(typeof SETTINGS)[number], "jwt">> & {
  readonly config: Partial<Pick<Config, "jwt">>;
  /** Present if the server shares its connections with workers. */
  readonly budget?: Budget;
  /** The event log, if the server and the workers share a process. */
  readonly eventLog?: EventLog;
  /** Present if the server and the workers share a process. */
  readonly pulls?: SharedPulls;
};

/** What more than one feature needs. Anything that a single feature uses is created in its own `feature.ts`. */
export interface ServerContext extends ServerProcess {
  readonly eventLog: EventLog;
  readonly producer: Producer;
  readonly eventsTopic: Topic;
  readonly deadLettersTopic: Topic;
  /** The consumer group that stores events, and the topic that it consumes. */
  readonly persist: { readonly group: string; readonly topic: string };
  /** Follows the checkpoints of the `persist` group. */
  readonly progress: Progress;
  readonly budget: Budget;
  /** The read-only pool for searches and other reads. */
  readonly readDatabase: Database;
  /** The read-only pool for `progress`, receipts and live tails, separate so that searches cannot delay them. */
  readonly progressDatabase: Database;
  /** The pool of the admin services, on the primary. */
  readonly adminDatabase: Database;
  /** The same connections, with the planner settings that statements on deliveries need. */
  readonly queueDatabase: Database;
  /** Undefined if PostgreSQL keeps the events. */
  readonly clusterHealth: StoreProvider["clusterHealth"];
  readonly findIndexProblem: StoreProvider["findIndexProblem"];
  readonly compareGroups?: StoreProvider["compareGroups"];
  /** The event store, using the connections of a pool. */
  readonly storeOn: (database: Database) => EventStore<Tx>;
  readonly schema: SchemaWatch;
  /** The applications' databases that events are relayed from. */
  readonly outboxes: Outboxes;
  /** The concurrency limit that all admin services share. */
  readonly adminLimiter: AdminLimiter;
  /** Runs the JSON Schemas of event types. */
  readonly schemaRunner: SchemaRunner;
  readonly apiKeys: KeyVerifier;
  readonly keyUses: KeyUses;
  readonly sources: LoadedSources;
  readonly tenantTokens: TenantTokens;
  /** Reads the current limits of a tenant from the admin pool. */
  readonly tenantLimits: (tenant: string, signal?: AbortSignal) => Promise<TenantLimits>;
  /** What tenants' new webhooks get for the fields that they leave unset. */
  readonly webhookDefaults: Webhook;
  readonly publicTypes: PublicTypes;
  readonly viewerOf: ViewerOf;
  readonly linkBaseOf: LinkBaseOf;
  readonly mapError: ErrorMapper;
  /** Aborted with a SHUTTING_DOWN error when the server begins to stop. */
  readonly streamsEnd: AbortSignal;
}

/** The part of the context that a service on the admin pool takes: that pool, its limiter, and the members in `More`. */
export type AdminContext<More extends keyof ServerContext = never> = Pick<
  ServerContext,
  "adminDatabase" | "adminLimiter" | More
>;

/** The options of the pools that read events. */
export const READING: PoolOptions = { readOnly: true, settings: SEARCH_SETTINGS };

/** Creates the shared clients. They connect lazily, so this succeeds while the log or PostgreSQL is unavailable. */
export async function createServerContext(process: ServerProcess): Promise<ServerContext> {
  const { config, log, telemetry, resources, stopping } = process;
  const { admin } = config;
  const webhookDefaults = loadWebhookDefaults(config);

  const settings = sessionSettingsOf(config.opensearch.cluster);
  const budget =
    process.budget ??
    resources.use(createBudget({ kind: "server", pools: serverPools(config), config, settings, log }));
  const pooled = { ...process, budget };
  const eventLog = process.eventLog ?? resources.use(await openEventLog(config, log, budget));
  const [eventsTopic, deadLettersTopic] = eventLog.topics;
  const producer = resources.use(
    eventLog.createProducer({ ...config.producer, topics: [eventsTopic], telemetry }),
  );

  // Compiling a statement would take longer than running it.
  const adminDatabase = openPool(pooled, "admin", { settings: { jit: "off" } });
  const readDatabase = openPool(pooled, "read", READING);
  const progressDatabase = openPool(pooled, "progress", READING);

  const { storeOn, clusterHealth, findIndexProblem, compareGroups } = resources.use(
    await openStoreProvider(config.opensearch.cluster),
  );
  const schema = createSchemaWatch(readDatabase, config.search.databaseUrl !== undefined);
  const persist = { group: config.workers.persistGroup, topic: eventsTopic.name };
  const publicTypes = createPublicTypes(adminDatabase);
  const keyUses = createKeyUses((uses) => saveUses(adminDatabase, uses), log.scope("keys"));
  const streamsEnd = new AbortController();
  stopping.addEventListener("abort", () => streamsEnd.abort(shuttingDown()), { once: true });

  return {
    ...pooled,
    eventLog,
    producer,
    eventsTopic,
    deadLettersTopic,
    persist,
    progress: createProgress({
      ...persist,
      store: storeOn(progressDatabase),
      primary: adminDatabase,
      pollMs: config.progress.pollMs,
      log: log.scope("progress"),
    }),
    readDatabase,
    progressDatabase,
    adminDatabase,
    queueDatabase: budget.open("admin", { settings: QUEUE_SETTINGS }),
    clusterHealth,
    findIndexProblem,
    compareGroups,
    storeOn,
    schema,
    outboxes: openOutboxes(process, { url: config.database.url, pool: budget.open("monitor").pool }),
    adminLimiter: createAdminLimiter(
      createSharedSemaphore(
        { concurrency: admin.concurrency, queue: admin.queue, waitMs: admin.queueWaitMs },
        config.tenants.tenantsOnly,
      ),
      schema,
      eventLog.name,
    ),
    schemaRunner: resources.use(createSchemaRunner()),
    apiKeys: createKeyVerifier({
      load: () => loadKeys(adminDatabase),
      onUse: keyUses.note,
      adminKey: config.admin.key,
      hasJwt: config.jwt !== undefined,
      log: log.scope("keys"),
    }),
    keyUses,
    sources: createLoadedSources(
      () => loadSources(adminDatabase),
      createKeyring(config.webhooks.secretKeys ?? []),
      log.scope("sources"),
    ),
    tenantTokens: createTenantTokens(
      createTokenLookup((hashes) => findTokens(adminDatabase, hashes), log.scope("tokens")),
      createViewerKeys((ids) => findViewerKeys(adminDatabase, ids), log.scope("tokens")),
      config.tenants.limits,
    ),
    tenantLimits: async (tenant, signal) => ({
      ...config.tenants.limits,
      ...(await findOwnLimits(adminDatabase, tenant, signal)),
    }),
    webhookDefaults,
    publicTypes,
    viewerOf: createViewerOf(adminDatabase, publicTypes),
    linkBaseOf: createLinkBase(config.tenants.publicUrl, log),
    mapError: createErrorMapper(log.scope("request"), config.http.readLimitBytes),
    streamsEnd: streamsEnd.signal,
  };
}

/** Opens one of the planned pools, and reports its connections until the process stops. */
export function openPool(
  { budget, resources, telemetry }: Pick<ServerContext, "budget" | "resources" | "telemetry">,
  name: Exclude<ServerPool, "monitor">,
  options?: PoolOptions,
): Database {
  const database = budget.open(name, options);
  resources.use(observePool(telemetry, name, database));
  return database;
}
