import { DEFAULT_LIMITS } from "#core/cloudevents/admission.ts";
import { SourceService } from "#gen/weir/v1/source_pb.ts";
import { saveActivity } from "#postgres/sources/activity.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { openAdmission } from "../ingest/feature.ts";
import { createActivityLog } from "./activity.ts";
import { createInboundRoute } from "./inbound.ts";
import { createSourceService } from "./service.ts";

/** Receives providers' webhooks. A server for tenants only does too. */
export function sourcesFeature(context: ServerContext): FeatureParts {
  const { config, sources, adminDatabase: database } = context;
  const { eventBytes } = config.limits;
  const log = context.log.scope("sources");
  const activity = createActivityLog((bySource) => saveActivity(database, bySource), log);

  // Apart from the budget of other requests, which unsigned ones must not use up.
  const share = (part: number): number => Math.max(config.http.bodyMemoryBytes * part, 2 * eventBytes);
  const route = createInboundRoute({
    sources,
    activity,
    admission: openAdmission(context, { ...DEFAULT_LIMITS, eventBytes, timeRequired: false }),
    limits: { body: eventBytes, source: share(1 / 8), total: share(1 / 2) },
    publicUrl: config.tenants.publicUrl,
  });
  const service = createSourceService(context);
  return {
    rpcServices: [rpcService(SourceService, ["postgresql"], service)],
    httpRoutes: [route],
    tasks: [sources, activity],
  };
}
