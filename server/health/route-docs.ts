import { type Response, type Schema, type Tag } from "#core/openapi.ts";
import { type RouteDoc } from "../openapi/routes.ts";

/** The group of the routes about the server itself. */
export const SERVER_TAG: Tag = { name: "Server", description: "The state of the server, and this document." };

const TEXT: Schema = { type: "string" };
const TEXTS: Schema = { type: "array", items: TEXT };

function json(description: string, schema: Schema): Response {
  return { description, content: { "application/json": { schema } } };
}

function onlyStatus(status: string): Schema {
  return { type: "object", required: ["status"], properties: { status: { type: "string", const: status } } };
}

/** Describes GET /healthz. */
export const healthzDoc: RouteDoc = () => ({
  operationId: "CheckLiveness",
  tag: SERVER_TAG,
  summary: "Check that the process is alive",
  description: "Succeeds as long as the process responds. It does not check dependencies.",
  responses: { 200: json("The process is alive.", onlyStatus("ok")) },
});

/** Describes GET /statusz. */
export const statuszDoc: RouteDoc = () => ({
  operationId: "CheckAlerting",
  tag: SERVER_TAG,
  summary: "Check that Weir could send an alert",
  description:
    "For an uptime monitor. It also fails while events are not stored or delivered, so it is not for load balancers.",
  responses: {
    200: json("It could.", onlyStatus("ok")),
    503: json("An alert might not arrive. StatusService.GetStatus says why.", onlyStatus("failing")),
  },
});

const READINESS = {
  operationId: "CheckReadiness",
  tag: SERVER_TAG,
  summary: "Check that the server is ready",
};

/** Describes GET /readyz on a server for tenants. */
export const briefReadyzDoc: RouteDoc = () => ({
  ...READINESS,
  description: "Says whether calls can be served.",
  responses: {
    200: json("They can.", onlyStatus("ready")),
    503: json("They cannot.", onlyStatus("not_ready")),
  },
});

const DEPENDENCIES: Schema = {
  type: "object",
  description:
    "The state of each dependency, such as `postgresql`. The event log is `kafka`, or `event_log` if it is in PostgreSQL.",
  additionalProperties: {
    type: "object",
    required: ["ready"],
    properties: {
      ready: { type: "boolean" },
      reason: { ...TEXT, description: "Why it is unavailable." },
      note: { ...TEXT, description: "A warning that does not affect readiness." },
      problem: { ...TEXT, description: "Why it stops the workers, even if this server can use it." },
    },
  },
};
const REASONS: Schema = { ...TEXTS, description: "Why the service is not ready." };

const ALL_SERVICES: Schema = {
  type: "object",
  description: "Without `service`: the readiness of all services.",
  required: ["status", "services", "dependencies"],
  properties: {
    status: {
      type: "string",
      description: "`partial` means that some services are ready and others are not.",
      enum: ["ready", "partial", "not_ready", "stopping"],
    },
    services: {
      type: "object",
      description: "Each service, by its full name.",
      additionalProperties: {
        type: "object",
        required: ["ready", "dependencies", "reasons"],
        properties: { ready: { type: "boolean" }, dependencies: TEXTS, reasons: REASONS },
      },
    },
    dependencies: DEPENDENCIES,
    notes: { ...TEXTS, description: "Warnings that do not affect the status." },
  },
};

const ONE_SERVICE: Schema = {
  type: "object",
  description: "With `service`: the readiness of that one.",
  required: ["service", "ready", "dependencies", "reasons"],
  properties: { service: TEXT, ready: { type: "boolean" }, dependencies: DEPENDENCIES, reasons: REASONS },
};

/** Describes GET /readyz. */
export const readyzDoc: RouteDoc = ({ named }) => {
  const report = {
    anyOf: [named("Readiness", () => ALL_SERVICES), named("ServiceReadiness", () => ONE_SERVICE)],
  };
  return {
    ...READINESS,
    description:
      "Reports each service with its dependencies. It succeeds while any service is ready, so if the event log is in Kafka, a load balancer keeps sending events while PostgreSQL is unavailable.",
    parameters: [
      {
        name: "service",
        in: "query",
        description:
          'Reports only this service, such as "weir.v1.IngestService". An unknown one is NOT_FOUND.',
        schema: TEXT,
      },
    ],
    responses: { 200: json("Ready.", report), 503: json("Not ready.", report) },
  };
};

/** Describes GET /metrics. */
export const metricsDoc: RouteDoc = () => ({
  operationId: "GetMetrics",
  tag: SERVER_TAG,
  summary: "Get the metrics",
  description:
    "Returns this process's metrics, in the Prometheus text format. If `WEIR_METRICS_PORT` is set, only that port serves them, and it needs no token.",
  responses: { 200: { description: "The metrics.", content: { "text/plain": { schema: TEXT } } } },
});
