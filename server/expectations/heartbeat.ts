import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { recordIngestHeartbeat } from "#postgres/subscriptions/silence.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";

import { type ServerContext } from "../context.ts";
import { type Readiness } from "../health/readiness.ts";

/** The time between two heartbeats, depending on whether any subscription watches for silence. */
const INTERVAL_MS = { watched: 5_000, unwatched: 30_000 };

/** Records that this server can accept events, so that a producer is not blamed for a silence during Weir's own outage. */
export function createIngestHeartbeat(context: ServerContext, readiness: () => Readiness): Service {
  const log = context.log.scope("alerts");
  const task = createPeriodicTask("Recording the ingest heartbeat", INTERVAL_MS.watched, log, async () => {
    if (!readiness().of(IngestService.typeName)?.ready || readiness().outageOf("postgresql")) return false;
    return (await recordIngestHeartbeat(context.adminDatabase)) ? false : { waitMs: INTERVAL_MS.unwatched };
  });
  return { name: "ingest heartbeat", ready: Promise.resolve(), run: (signal) => task.run(signal) };
}
