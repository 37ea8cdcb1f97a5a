import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createDeadLetterAdmin } from "./service.ts";

/** Lets operators inspect and replay dead letters. */
export function deadLettersFeature(context: ServerContext): FeatureParts {
  const { partitions, maxMessageBytes, retentionMs } = context.eventsTopic;
  const service = createDeadLetterAdmin({
    db: context.adminDatabase,
    store: context.storeOn(context.adminDatabase),
    admin: context.eventLog.admin,
    producer: context.producer,
    owner: { ...context.persist, partitions, maxMessageBytes },
    retentionMs,
    letters: context.deadLettersTopic,
    scanMs: context.config.admin.deadLetterScanMs,
    withPermit: context.adminLimiter,
    log: context.log.scope("dead letters"),
  });
  return { rpcServices: [rpcService(DeadLetterAdminService, ["event_log", "postgresql"], service)] };
}
