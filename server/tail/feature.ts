import { TailService } from "#gen/weir/v1/tail_pb.ts";
import { readStoredVersion } from "#postgres/consumers/stored-version.ts";
import { openPool, READING, type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createTailReader } from "./reader.ts";
import { createTailService } from "./service.ts";
import { readingReplicas } from "./stored.ts";

/** Streams events to clients as they are stored. */
export function tailFeature(context: ServerContext): FeatureParts {
  const { config, telemetry, resources } = context;
  const topic = context.eventsTopic.name;
  const store = context.storeOn(openPool(context, "tail", READING));
  const live = context.storeOn(context.progressDatabase);
  const hasReplica = config.search.databaseUrl !== undefined;
  const reader = createTailReader({
    store: hasReplica ? readingReplicas({ ...context.persist, store: live }) : live,
    progress: context.progress,
    topic,
    hasReplica,
    readVersion: () => readStoredVersion(context.progressDatabase, context.persist),
    readRanges: () => context.eventLog.admin.logRanges(topic),
    ringBytes: config.tail.ringBytes,
    telemetry,
    log: context.log.scope("tail"),
  });
  resources.use(telemetry.observe("weir.tail.streams", () => [[{}, reader.tails]]));
  resources.use(telemetry.observe("weir.tail.ring.size", () => [[{}, reader.ring.bytes]]));
  const primary = hasReplica ? context.storeOn(context.adminDatabase) : store;
  const service = createTailService(context, reader, store, primary);
  return { rpcServices: [rpcService(TailService, ["postgresql", "opensearch"], service)] };
}
