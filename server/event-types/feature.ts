import { EventTypeService } from "#gen/weir/v1/event_type_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createLimiter } from "../rpc/admin-limiter.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { schemaCapacityReached } from "./schema-runner.ts";
import { createEventTypeService } from "./service.ts";

/** Scans share the connections of searches, and so get few of them. */
const SCANS = { concurrency: 2, queue: 50, waitMs: 10_000 };

/** The catalogue of event types. */
export function eventTypesFeature(context: ServerContext): FeatureParts {
  const service = createEventTypeService({
    database: context.adminDatabase,
    store: context.storeOn(context.readDatabase),
    viewerOf: context.viewerOf,
    publicTypes: context.publicTypes,
    runner: context.schemaRunner,
    withPermit: context.adminLimiter,
    withScanPermit: createLimiter(createSemaphore(SCANS), context.schema, schemaCapacityReached),
  });
  return { rpcServices: [rpcService(EventTypeService, ["postgresql", "opensearch"], service)] };
}
