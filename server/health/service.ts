import { Code, type ServiceImpl } from "@connectrpc/connect";
import { type Health, HealthCheckResponse_ServingStatus as Status } from "#gen/health/v1/health_pb.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { toConnectError } from "../rpc/errors.ts";
import { isServing, type Readiness } from "./readiness.ts";

/**
 * Implements grpc.health.v1, which needs no token. The empty name means the whole server: like /readyz, it is serving
 * while at least one service is ready.
 */
export function createHealthService(readiness: Readiness): ServiceImpl<typeof Health> {
  const statusOf = (service: string): Status | undefined => {
    const ready = service === "" ? isServing(readiness.report) : readiness.of(service)?.ready;
    if (ready === undefined) return undefined;
    return ready ? Status.SERVING : Status.NOT_SERVING;
  };
  return {
    check({ service }) {
      const status = statusOf(service);
      if (status === undefined) throw serviceUnknown(service);
      return { status };
    },
    /** The protocol requires the stream of an unknown service to stay open, although services here never change. */
    async *watch({ service }, { signal }) {
      let sent: Status | undefined;
      for (;;) {
        const changed = readiness.changed(signal);
        const status = statusOf(service) ?? Status.SERVICE_UNKNOWN;
        if (status !== sent) yield { status };
        sent = status;
        // Checked after the yield, so that watchers see NOT_SERVING before a stopping server ends their stream.
        if (signal.aborted) throw abortErrorOf(signal);
        await changed;
      }
    },
    list() {
      const names = ["", ...Object.keys(readiness.report.services)];
      return {
        statuses: Object.fromEntries(
          names.map((name) => [name, { status: statusOf(name) ?? Status.UNKNOWN }]),
        ),
      };
    },
  };
}

function serviceUnknown(service: string): Error {
  return toConnectError({
    code: Code.NotFound,
    reason: "NOT_FOUND",
    message: `Service "${service.slice(0, 128)}" does not exist or has no health status.`,
  });
}
