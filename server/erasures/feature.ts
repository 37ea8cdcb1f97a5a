import { ErasureService } from "#gen/weir/admin/v1/erasure_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createErasureService } from "./service.ts";

/** Lets operators erase the content of events. */
export function erasuresFeature(context: ServerContext): FeatureParts {
  const service = createErasureService(context);
  return { rpcServices: [rpcService(ErasureService, ["event_log", "postgresql", "opensearch"], service)] };
}
