import { INBOUND_PATH } from "#core/sources/name.ts";
import { createChoiceWatch } from "#event-store/watch.ts";
import { noteLogRanges } from "#postgres/consumers/log-partitions.ts";
import { hideKey } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";

import { createAuthorize } from "./auth/auth.ts";
import { createJwtAuthenticate } from "./auth/jwt.ts";
import { createSupervise } from "./auth/supervise.ts";
import { createTokenKeys } from "./auth/token-keys.ts";
import { createServerContext, type ServerProcess } from "./context.ts";
import { type Feature } from "./feature.ts";
import { createHealth, type HealthParts } from "./health/feature.ts";
import { createBodyBudget } from "./http/body-budget.ts";
import { createCors } from "./http/cors.ts";
import { createDispatch } from "./http/dispatch.ts";
import { createHttpRoutes, type HttpRoute } from "./http/http-routes.ts";
import { consoleUrlOf } from "./console/feature.ts";
import { createServing } from "./http/serving.ts";
import { openApiRoute } from "./openapi/serve.ts";
import { addReflection } from "./rpc/reflection.ts";
import { createRpc } from "./rpc/rpc.ts";
import { createTenantLimiter } from "./tenants/limiter.ts";
import { rejectOthers } from "./tenants/tokens.ts";
import { createTopicSetup } from "./topic-setup.ts";

/**
 * Assembles the server from its features and returns its services in start order. The log and PostgreSQL may be
 * unavailable: the server starts anyway, reports what is missing, and recovers by itself.
 */
export async function createServer(process: ServerProcess, features: readonly Feature[]): Promise<Service[]> {
  const { config, log, telemetry, tracer, resources } = process;
  const { http } = config;
  const { tenantsOnly } = config.tenants;
  const jwt = tenantsOnly ? undefined : config.jwt;
  if (config.admin.key !== undefined) hideKey(config.admin.key);

  // First, so that an unusable token key fails the start before any client is created.
  const keys =
    jwt && createTokenKeys({ source: jwt.key, algorithm: jwt.algorithm, log: log.scope("tokens") });

  const context = await createServerContext(process);
  const operators = tenantsOnly
    ? rejectOthers
    : context.apiKeys.authenticateOr(jwt && keys && createJwtAuthenticate({ ...jwt, keys }));
  const authorize = createAuthorize(context.tenantTokens.authenticateOr(operators));
  const tenantLimiter = createTenantLimiter(config.search.queueWaitMs);
  const choice = createChoiceWatch(context.adminDatabase, config, {
    startsUnchecked: true,
    onMoved: (reason) =>
      context.log.error("The events have moved. This server accepts new ones, but cannot read any", {
        reason,
      }),
  });
  const { eventLog, eventsTopic } = context;
  const topics = createTopicSetup({
    eventLog,
    // Weir creates the topic only for an installation on Kafka, so it can stand in for the database's answer.
    isOwnLog: async () => !choice.isLogInDoubt || (await eventLog.admin.hasTopic(eventsTopic.name)),
    noteRanges: async () =>
      noteLogRanges(
        context.adminDatabase,
        eventsTopic.name,
        await eventLog.admin.logRanges(eventsTopic.name),
      ),
    log: log.scope("topics"),
  });
  const parts = features.map((feature) => feature(context, () => health.readiness));
  const rpcServices = parts.flatMap((part) => part.rpcServices ?? []);
  const notes = () => parts.flatMap((part) => part.note?.() ?? []);
  const health: HealthParts = createHealth(context, { rpcServices, topics, keys, notes });

  const shutdown = new AbortController();
  const bodies = createBodyBudget(http.bodyMemoryBytes);
  const shared = {
    authorize,
    mapError: context.mapError,
    bodies,
    telemetry,
    tracer,
    shutdown: shutdown.signal,
  };
  const methodRoutes = parts.flatMap((part) => part.methodRoutes ?? []);
  const rpc = createRpc({
    ...shared,
    methodRoutes,
    routes(plain) {
      const router = parts.reduce((inner, part) => part.wrapRouter?.(inner) ?? inner, plain);
      for (const service of rpcServices) service.register(router);
      health.register(router);
      if (!tenantsOnly) addReflection(router);
    },
    onAuthorized: createSupervise({ ...context, operators, limiter: tenantLimiter }),
    onScopeMissing: (method, principal) => parts.forEach((part) => part.onScopeMissing?.(method, principal)),
    tenantsOnly,
    fastPaths: parts.flatMap((part) => part.fastPath ?? []),
    readLimitBytes: http.readLimitBytes,
    deadlines: {
      defaultMs: http.requestTimeoutMs,
      maxMs: http.requestTimeoutMaxMs,
      maxStreamMs: http.maxStreamDurationMs,
    },
    maxStreams: http.maxStreams,
    streamsEnd: context.streamsEnd,
    drains: parts.flatMap((part) => part.drains ?? []),
  });

  const httpRoutes = (routes: readonly HttpRoute[]) =>
    createHttpRoutes({ ...shared, routes, timeoutMs: http.requestTimeoutMs });
  const listener = {
    host: config.process.host,
    maxConnections: http.maxConnections,
    maxHeaderBytes: http.maxHeaderBytes,
    headerTimeoutMs: http.headerTimeoutMs,
    requestTimeoutMs: http.requestTimeoutMaxMs,
    log: log.scope("listener"),
  };
  const serving = { drainTimeoutMs: config.process.drainTimeoutMs, shutdown, log: listener.log };
  const featureRoutes = parts.flatMap((part) => part.httpRoutes ?? []);
  // Even on loopback, because a proxy can make a request from the internet look like one from a local scraper.
  const metricsRoute = { ...health.metricsRoute, scope: "admin.read" as const };
  const mainRoutes = tenantsOnly
    ? [...featureRoutes.filter(({ path }) => path.startsWith("/portal")), ...health.publicRoutes]
    : [...featureRoutes, ...health.statusRoutes, ...(http.metricsPort === undefined ? [metricsRoute] : [])];
  const reference = openApiRoute({ methods: rpc.methods, methodRoutes, routes: mainRoutes, tenantsOnly });
  // The public server receives providers' webhooks too, but its API reference is for tenants.
  const undocumented = tenantsOnly ? featureRoutes.filter(({ path }) => path.startsWith(INBOUND_PATH)) : [];
  const mainPort = createServing({
    ...serving,
    name: "port",
    listener: { ...listener, port: http.port, tls: http.tls },
    handler: createDispatch(
      createCors(http.corsOrigins),
      httpRoutes([...mainRoutes, ...undocumented, reference]),
      rpc,
    ),
    stopDelayMs: http.stopDelayMs,
  });
  if (mainRoutes.some(({ path }) => path === "/console/*"))
    void mainPort.ready?.then(
      () => log.info("The console is open", { url: consoleUrlOf(config, mainPort.listener!.port) }),
      // The process reports why the port could not be opened.
      () => {},
    );
  const metricsPort = (port: number): Service =>
    createServing({
      ...serving,
      name: "metrics port",
      listener: { ...listener, port, tls: undefined },
      handler: createDispatch(createCors([]), httpRoutes([...health.statusRoutes, health.metricsRoute])),
      stopDelayMs: 0,
    });

  resources.use(telemetry.observe("weir.streams.active", () => [[{}, rpc.streams]]));
  resources.use(telemetry.observe("weir.request.bodies.size", () => [[{}, bodies.reservedBytes]]));
  resources.use(
    telemetry.observe("weir.connections.active", () => {
      const open = mainPort.listener?.connections;
      if (open === undefined) return [];
      return [
        [{ protocol: "http/1.1" }, open["http/1.1"]],
        [{ protocol: "h2" }, open.h2],
      ];
    }),
  );

  return [
    choice,
    topics,
    health.readiness,
    context.progress,
    ...parts.flatMap((part) => part.tasks ?? []),
    ...(http.metricsPort === undefined ? [] : [metricsPort(http.metricsPort)]),
    mainPort,
  ];
}
