import { databaseUrl, duration, integer } from "./schemas.ts";
import { buildWithPool, defineGroup } from "./setting.ts";

/** Limits of searches and other reads. Times are in milliseconds. */
export const SEARCH = defineGroup({
  title: "Server: reading",
  settings: {
    databaseUrl: {
      name: "WEIR_READ_DATABASE_URL",
      schema: databaseUrl,
      unit: "URL",
      secret: true,
      description: "The database for reads, such as a replica. If unset, WEIR_DATABASE_URL is used.",
    },
    poolSize: {
      name: "WEIR_READ_DATABASE_POOL",
      advanced: true,
      schema: integer(1, 1_000),
      default: "8",
      unit: "connections",
      description:
        "The maximum number of connections that a server uses for searches, exports and lagging tails. It is raised to WEIR_SEARCH_EXPORTS + WEIR_TAIL_READS + 1 if that is more. PostgreSQL needs up to 50 MB per connection for cached plans, and more with years of events. These connections count towards WEIR_DATABASE_CONNECTIONS.",
    },
    statementTimeoutMs: {
      name: "WEIR_READ_DATABASE_STATEMENT_TIMEOUT",
      schema: duration("100ms", "5m"),
      default: "2s",
      unit: "duration",
      description: "How long one read statement may run.",
    },
    partialBudgetMs: {
      name: "WEIR_SEARCH_PARTIAL_BUDGET",
      advanced: true,
      schema: duration("0s", "1m"),
      default: "500ms",
      unit: "duration",
      description:
        "Roughly how long a search with allow_partial runs before it returns what it has found. With 0s, each call checks 1,000 events.",
    },
    concurrency: {
      name: "WEIR_SEARCH_CONCURRENCY",
      advanced: true,
      schema: integer(1, 1_000),
      default: "8",
      unit: "searches",
      description:
        "How many reads run concurrently. A page, an event, a first page's facets, and its histogram or total each count as one read. Must not exceed WEIR_READ_DATABASE_POOL.",
    },
    queue: {
      name: "WEIR_SEARCH_QUEUE",
      advanced: true,
      schema: integer(0, 100_000),
      default: "64",
      unit: "searches",
      description: "How many reads may be queued. Further reads fail with UNAVAILABLE.",
    },
    queueWaitMs: {
      name: "WEIR_SEARCH_QUEUE_WAIT",
      advanced: true,
      schema: duration("0s", "1m"),
      default: "1s",
      unit: "duration",
      description: "How long a read may be queued before it fails with UNAVAILABLE.",
    },
    exports: {
      name: "WEIR_SEARCH_EXPORTS",
      advanced: true,
      schema: integer(1, 1_000),
      default: "4",
      unit: "exports",
      description:
        "How many exports and aggregations run concurrently. Each uses a connection of WEIR_READ_DATABASE_POOL while it fetches events. Further exports wait for a second and further aggregations for 30 seconds, and then fail with UNAVAILABLE. The operator's aggregations take at most three quarters of this number. The calls of tenants and viewers count only while they fetch, and eight times as many of them can be open.",
    },
    exportStatementTimeoutMs: {
      name: "WEIR_SEARCH_EXPORT_STATEMENT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "1h"),
      default: "1m",
      unit: "duration",
      description:
        "How long one statement of an export or aggregation may run. Each statement fetches a few hundred events.",
    },
  },
  rules: [
    {
      keys: ["concurrency", "poolSize"],
      check({ concurrency, poolSize }, report) {
        if (concurrency > poolSize) {
          report("WEIR_SEARCH_CONCURRENCY", "must not exceed WEIR_READ_DATABASE_POOL");
        }
      },
    },
  ],
  build: buildWithPool,
});
