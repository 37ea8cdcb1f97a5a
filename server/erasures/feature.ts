import { ErasureService } from "#gen/weir/admin/v1/erasure_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createErasureService } from "./service.ts";

/** Lets operators erase the content of events. */
export function erasuresFeature(context: ServerContext): FeatureParts {
  const service = createErasureService({
    ...context.persist,
    database: context.adminDatabase,
    store: context.storeOn(context.readDatabase),
    admin: context.eventLog.admin,
    events: context.eventsTopic,
    letters: context.deadLettersTopic,
    outboxes: [...context.outboxes.databases.keys()],
    scanMs: context.config.admin.deadLetterScanMs,
    withPermit: context.adminLimiter,
  });
  return { rpcServices: [rpcService(ErasureService, ["event_log", "postgresql", "opensearch"], service)] };
}
