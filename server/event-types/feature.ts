import { EventTypeService } from "#gen/weir/v1/event_type_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createEventTypeService } from "./service.ts";

/** The catalogue of event types. */
export function eventTypesFeature(context: ServerContext): FeatureParts {
  const service = createEventTypeService(context);
  return { rpcServices: [rpcService(EventTypeService, ["postgresql", "opensearch"], service)] };
}
