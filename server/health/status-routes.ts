import { Code } from "@connectrpc/connect";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { toConnectError } from "../rpc/errors.ts";
import { jsonResponse, textResponse } from "../http/response.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";
import { isServing, type Readiness } from "./readiness.ts";
import { briefReadyzDoc, healthzDoc, metricsDoc, readyzDoc } from "./route-docs.ts";

/** GET /healthz: the process is alive. It does not check dependencies. */
export const healthzRoute: DocumentedRoute = {
  method: "GET",
  path: "/healthz",
  doc: healthzDoc,
  handle: () => jsonResponse(200, { status: "ok" }),
};

/**
 * GET /readyz: all services with their dependencies, or one service with `?service=`.
 *
 * For one service the status is 200 if it is ready, 503 if not, and 404 if it does not exist. Without `service` it is
 * 200 while any service is ready, so that a load balancer keeps sending events when only PostgreSQL is unavailable.
 */
export function readyzRoute(readiness: Readiness): DocumentedRoute {
  return {
    method: "GET",
    path: "/readyz",
    doc: readyzDoc,
    handle({ query }) {
      const { report } = readiness;
      const name = query.get("service");
      if (name === null) return jsonResponse(isServing(report) ? 200 : 503, report);
      const service = readiness.of(name);
      if (service === undefined) {
        throw toConnectError({
          code: Code.NotFound,
          reason: "NOT_FOUND",
          message: `There is no service "${name.slice(0, 128)}". The services are ${Object.keys(report.services).join(", ")}.`,
        });
      }
      const dependencies = Object.fromEntries(
        service.dependencies.map((each) => [each, report.dependencies[each]]),
      );
      return jsonResponse(service.ready ? 200 : 503, { service: name, ...service, dependencies });
    },
  };
}

/** GET /readyz with only the status. It is 200 while tenants' calls can be served, which all need PostgreSQL. */
export function briefReadyzRoute(readiness: Readiness): DocumentedRoute {
  return {
    method: "GET",
    path: "/readyz",
    doc: briefReadyzDoc,
    handle: () =>
      readiness.of(TenantService.typeName)?.ready === true
        ? jsonResponse(200, { status: "ready" })
        : jsonResponse(503, { status: "not_ready" }),
  };
}

/** GET /metrics, in the Prometheus text format. */
export function metricsRoute(telemetry: Telemetry): DocumentedRoute {
  return {
    method: "GET",
    path: "/metrics",
    doc: metricsDoc,
    async handle() {
      const { body, contentType } = await telemetry.page();
      return textResponse(200, body, contentType);
    },
  };
}
