import { type ConnectRouter } from "@connectrpc/connect";
import { type ClusterHealth } from "#event-store/index.ts";
import { Health } from "#gen/health/v1/health_pb.ts";
import { probeWrites } from "#postgres/db/health/probe.ts";
import { findReadOnlyCause } from "#postgres/db/health/read-only.ts";
import { type Dependency, dependencyName } from "#runtime/dependency.ts";
import { type Probe } from "#runtime/service.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type TokenKeys } from "../auth/token-keys.ts";
import { type ServerContext, type ServerProcess } from "../context.ts";
import { type RpcService } from "../feature.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";
import { type TopicSetup } from "../topic-setup.ts";
import { createReadiness, type Readiness } from "./readiness.ts";
import { createHealthService } from "./service.ts";
import { briefReadyzRoute, healthzRoute, metricsRoute, readyzRoute } from "./status-routes.ts";

/** The endpoints that report the state of the server. None needs a token. */
export interface HealthParts {
  readonly readiness: Readiness;
  /** Registers grpc.health.v1. */
  readonly register: (router: ConnectRouter) => void;
  /** /healthz and /readyz. */
  readonly statusRoutes: readonly DocumentedRoute[];
  /** The same paths for the public internet, without the reasons, which name hosts and topics. */
  readonly publicRoutes: readonly DocumentedRoute[];
  readonly metricsRoute: DocumentedRoute;
}

/** What health reports on. */
export interface HealthSubjects {
  readonly rpcServices: readonly RpcService[];
  readonly topics: TopicSetup;
  /** Undefined if the server accepts no JSON Web Tokens. */
  readonly keys: TokenKeys | undefined;
  /** The current warnings of the features. */
  readonly notes: () => readonly string[];
}

/** Wires health and readiness. They report on the other features, so the server creates them after those. */
export function createHealth(
  context: ServerContext,
  { rpcServices, topics, keys, notes }: HealthSubjects,
): HealthParts {
  const { eventLog, producer, eventsTopic, schema } = context;
  const opensearch = context.clusterHealth && watchCluster(context.clusterHealth, context);
  const isUsed = (name: Dependency): boolean => name !== "opensearch" || opensearch !== undefined;
  const logKind = eventLogKind(context.config);
  const nameOf = (dependency: Dependency): string => dependencyName(dependency, logKind);
  // A database that cannot write leaves every service ready, because searches and other reads still work.
  let writeProblem: string | undefined;
  // Without these, no token of the operator can be verified. A server that started during an outage has no API keys.
  const hasOnlyApiKeys = keys === undefined && !context.config.tenants.tenantsOnly;
  const tokens = {
    ...(keys?.probe && { issuer: keys.probe }),
    ...(hasOnlyApiKeys && { api_keys: context.apiKeys.probe }),
  };
  const { connectTimeoutMs } = context.config.database;
  const readiness = createReadiness({
    dependencies: {
      // Until the first topic check has finished, the other probes give a more useful reason.
      [nameOf("event_log")]: async () =>
        (topics.checked ? topics.unhealthyReason : undefined) ??
        producer.unhealthyReason ??
        (await eventLog.admin.probe([eventsTopic.name])) ??
        topics.unhealthyReason,
      postgresql() {
        const asked = findReadOnlyCause(context.adminDatabase);
        // Not awaited, because reads from a replica must stay ready while the primary does not respond.
        void probeWrites(context.adminDatabase, asked).then((problem) => (writeProblem = problem));
        return schema.probe(asked);
      },
      ...(opensearch && { opensearch: opensearch.probe }),
      ...tokens,
    },
    // These probes may have to log in to PostgreSQL.
    extraMs: { postgresql: connectTimeoutMs, event_log: connectTimeoutMs, api_keys: connectTimeoutMs },
    everywhere: Object.keys(tokens),
    services: Object.fromEntries(
      rpcServices.map(({ name, dependencies }) => [name, dependencies.filter(isUsed).map(nameOf)]),
    ),
    notes: { [nameOf("event_log")]: () => topics.note, opensearch: () => opensearch?.note() },
    problems: { postgresql: () => writeProblem },
    generalNotes: notes,
    stopping: context.stopping,
    log: context.log.scope("readiness"),
  });
  const isUp = (dependency: Dependency): number =>
    Number(readiness.report.dependencies[nameOf(dependency)]!.ready);
  context.resources.use(
    context.telemetry.observe("weir.dependency.up", () => [
      [{ dependency: "postgresql" }, isUp("postgresql")],
      [{ dependency: "event_log" }, isUp("event_log")],
    ]),
  );
  return {
    readiness,
    register: (router) => void router.service(Health, createHealthService(readiness)),
    statusRoutes: [healthzRoute, readyzRoute(readiness)],
    publicRoutes: [healthzRoute, briefReadyzRoute(readiness)],
    metricsRoute: metricsRoute(context.telemetry),
  };
}

const STATUSES = ["green", "yellow", "red", "unreachable"] as const;

/** Returns the cluster's probe for /readyz, and reports what it last found in a note and a gauge. */
function watchCluster(
  readHealth: () => Promise<ClusterHealth>,
  { resources, telemetry }: ServerProcess,
): { readonly probe: Probe; readonly note: () => string | undefined } {
  let last: ClusterHealth | undefined;
  resources.use(
    telemetry.observe("weir.opensearch.status", () =>
      last === undefined ? [] : STATUSES.map((status) => [{ status }, Number(status === last!.status)]),
    ),
  );
  return { probe: async () => (last = await readHealth()).reason, note: () => last?.note };
}
