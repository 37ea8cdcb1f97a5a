import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { hasErasedItems } from "#postgres/erasures/list.ts";
import { openPool, READING, type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createSharedSemaphore } from "../tenants/shares.ts";
import { createAggregateMemory } from "./aggregate-memory.ts";
import { createExportAdmission } from "./export-admission.ts";
import { findKeptSince } from "../retention/kept-since.ts";
import { createOverviewService } from "./overview.ts";
import { createSearchService } from "./service.ts";
import { createStatsRoute } from "./stats-route/route.ts";
import { createFindUnstored } from "./unstored.ts";
import { createWaitForStoring } from "./wait-for-storing.ts";

/** Reads stored events: search, export, aggregation, overview, and the journey of an event (../journey). */
export function searchFeature(context: ServerContext): FeatureParts {
  const { config, telemetry, schema, readDatabase: database } = context;
  const { concurrency, queue, queueWaitMs, exports } = config.search;
  const { tenantsOnly } = config.tenants;
  const semaphore = createSharedSemaphore({ concurrency, queue, waitMs: queueWaitMs }, tenantsOnly);
  context.resources.use(telemetry.observe("weir.search.waiting", () => [[{}, semaphore.waiting]]));
  const exportDatabase = openPool(context, "export", READING);
  const store = context.storeOn(database);
  const exportStore = context.storeOn(exportDatabase);
  const retention = { database: exportDatabase, store: exportStore, topic: context.persist.topic };
  const waitForStoring = createWaitForStoring(context);
  const search = createSearchService({
    database,
    store,
    exportStore,
    schema,
    semaphore,
    admitExport: createExportAdmission(exports, tenantsOnly),
    leaseMemory: createAggregateMemory(tenantsOnly),
    waitForStoring,
    findUnstored: createFindUnstored(context, waitForStoring),
    mayHaveErased: (signal) => hasErasedItems(exportDatabase, signal),
    keptSince: (query, signal) => findKeptSince(retention, query, signal),
    budgetMs: config.search.partialBudgetMs,
    facetExtensions: config.facets.extensions,
    telemetry,
    viewerOf: context.viewerOf,
    mapError: context.mapError,
    log: { ...context.persist, admin: context.eventLog.admin, partitions: context.eventsTopic.partitions },
    outboxes: context.outboxes,
    waits: { progress: context.progress, capacity: config.progress.nameWaits, stopping: context.streamsEnd },
  });
  const overview = createOverviewService({ store, schema, semaphore, telemetry });
  return {
    rpcServices: [
      rpcService(SearchService, ["postgresql", "opensearch"], search),
      rpcService(OverviewService, ["postgresql", "opensearch"], overview),
    ],
    methodRoutes: [createStatsRoute(search)],
  };
}
