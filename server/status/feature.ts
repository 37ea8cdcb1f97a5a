import { setTimeout as sleep } from "node:timers/promises";

import { StatusService } from "#gen/weir/admin/v1/status_pb.ts";

import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createCheckpointAges } from "./checkpoint-ages.ts";
import { createStatusService } from "./service.ts";

const WATCH_INTERVAL_MS = 20_000;

/** Tells operators whether work has stopped. It runs in the server, because it must work with no worker. */
export function statusFeature(context: ServerContext): FeatureParts {
  const { adminDatabase: database, eventLog, persist } = context;
  const checkpointAges = createCheckpointAges(database, persist);
  const service = createStatusService({
    ...persist,
    database,
    admin: eventLog.admin,
    clientId: eventLog.clientId,
    checkpointAges,
    findIndexProblem: context.findIndexProblem,
    withPermit: context.adminLimiter,
  });

  async function run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await sleep(WATCH_INTERVAL_MS, undefined, { signal })
        .then(() => checkpointAges(signal))
        // The readiness probe reports an unavailable database.
        .catch(() => undefined);
    }
  }

  return {
    rpcServices: [rpcService(StatusService, ["postgresql"], service)],
    tasks: [{ name: "checkpoint watch", ready: Promise.resolve(), run }],
  };
}
