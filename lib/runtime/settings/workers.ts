import { duration, integer, eventLogName, listOf, oneOf, port } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** What a worker process does. Times are in milliseconds. */
export const WORKERS = defineGroup({
  title: "Workers",
  settings: {
    roles: {
      name: "WEIR_WORKER_ROLES",
      schema: listOf(oneOf("persist", "index", "redrive", "maintain", "deliver", "relay")).refine(
        (roles) => roles.length > 0,
        "must name at least one role",
      ),
      default: "persist,index,redrive,maintain,deliver,relay",
      unit: "list of roles",
      description:
        "The roles of this process: persist (stores events from the event log), index (merges search terms), redrive (replays dead letters in bulk), relay (publishes events from the outboxes in WEIR_OUTBOXES), maintain (creates table partitions, applies retention, runs erasures, computes hourly rollups and row groups, copies unresolved dead letters and reconciles their index) and deliver (sends webhooks and looks after all deliveries).",
    },
    port: {
      name: "WEIR_WORKERS_PORT",
      schema: port,
      unit: "port",
      description:
        "The port on WEIR_HOST for the workers' /healthz, /readyz and /metrics. If unset, they are not served.",
    },
    persistGroup: {
      name: "WEIR_PERSIST_GROUP",
      advanced: true,
      schema: eventLogName,
      default: "weir.persist.v1",
      unit: "consumer group",
      description: "The consumer group of the persist role.",
    },
    persistBatchRecords: {
      name: "WEIR_PERSIST_BATCH",
      advanced: true,
      schema: integer(1, 10_000),
      default: "500",
      unit: "records",
      description: "The maximum number of records stored in one transaction.",
    },
    persistBatchWaitMs: {
      name: "WEIR_PERSIST_BATCH_WAIT",
      advanced: true,
      schema: duration("0ms", "10s"),
      default: "250ms",
      unit: "duration",
      description:
        "How long to collect records into a batch while a partition has more. A batch is stored immediately once the partition is drained.",
    },
    consumerStuckMs: {
      name: "WEIR_CONSUMER_STUCK",
      advanced: true,
      schema: duration("40s", "1h"),
      default: "60s",
      unit: "duration",
      description:
        "How long the persist worker's event log consumer may be unresponsive, or receive nothing although records are available, before it is replaced.",
    },
  },
});
