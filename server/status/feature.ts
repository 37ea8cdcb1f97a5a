import { StatusService } from "#gen/weir/admin/v1/status_pb.ts";
import { createFaultReporter } from "#postgres/consumers/fault-reporter.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { listProcessFaults } from "#runtime/process-faults.ts";

import { statuszRoute } from "../alerts/route.ts";
import { createAlertWatch, WATCH_INTERVAL_MS } from "../alerts/watch.ts";
import { type ServerContext } from "../context.ts";
import { createIngestHeartbeat } from "../expectations/heartbeat.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { type Readiness } from "../health/readiness.ts";
import { createCheckpointAges } from "./checkpoint-ages.ts";
import { listChecks } from "./checks.ts";
import { createJudge } from "./judge.ts";
import { createStatusService } from "./service.ts";
import { createEscalate } from "./unchecked.ts";

/** Alerts follow more findings of a check than the status lists, so that a long list does not hide a new one. */
const MAX_WATCHED = 500;

/** Tells operators what needs their attention. It runs in the server, because it must work with no worker. */
export function statusFeature(context: ServerContext, readiness: () => Readiness): FeatureParts {
  const { adminDatabase: database, persist } = context;
  const checkpointAges = createCheckpointAges(database, persist);
  const escalate = createEscalate();
  const checks = listChecks(context, checkpointAges).map(escalate);
  const judge = createJudge(context, readiness, checks);
  const service = createStatusService(context, judge, checks);

  const watched = listChecks(context, checkpointAges, MAX_WATCHED).map(escalate);
  const watch = createAlertWatch(database, createJudge(context, readiness, watched));
  const task = createPeriodicTask(
    "Looking for problems",
    WATCH_INTERVAL_MS,
    context.log.scope("alerts"),
    watch.step,
    { waitsFirst: true },
  );
  const run = (signal: AbortSignal): Promise<void> => task.run(signal);

  return {
    rpcServices: [rpcService(StatusService, ["postgresql"], service)],
    httpRoutes: [statuszRoute(() => watch.canAlert && readiness().report.status === "ready")],
    tasks: [
      createFaultReporter(database, context.log),
      // A server for tenants may lack the settings that the checks need.
      ...(context.config.tenants.tenantsOnly
        ? []
        : [{ name: "alerts", ready: Promise.resolve(), run }, createIngestHeartbeat(context, readiness)]),
    ],
    note: () =>
      listProcessFaults()
        .map(({ message }) => message)
        .join(" ") || undefined,
  };
}
