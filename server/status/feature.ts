import { StatusService } from "#gen/weir/admin/v1/status_pb.ts";
import { repeat } from "#runtime/periodic.ts";

import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { type Readiness } from "../health/readiness.ts";
import { createCheckpointAges } from "./checkpoint-ages.ts";
import { listChecks } from "./checks.ts";
import { createJudge } from "./judge.ts";
import { createStatusService } from "./service.ts";

const WATCH_INTERVAL_MS = 20_000;

/** Tells operators what needs their attention. It runs in the server, because it must work with no worker. */
export function statusFeature(context: ServerContext, readiness: () => Readiness): FeatureParts {
  const { adminDatabase: database, persist } = context;
  const checkpointAges = createCheckpointAges(database, persist);
  const checks = listChecks(context, checkpointAges);
  const judge = createJudge(context, readiness, checks);
  const service = createStatusService(context, judge, checks);

  const run = (signal: AbortSignal): Promise<void> =>
    repeat({ intervalMs: WATCH_INTERVAL_MS, signal, waitsFirst: true }, async () => {
      // The readiness probe reports an unavailable database.
      await checkpointAges(signal).catch(() => undefined);
    });

  return {
    rpcServices: [rpcService(StatusService, ["postgresql"], service)],
    tasks: [{ name: "checkpoint watch", ready: Promise.resolve(), run }],
  };
}
