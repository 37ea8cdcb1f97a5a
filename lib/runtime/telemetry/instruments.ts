import { type Reason } from "#core/reason.ts";

import { DEAD_LETTER_GAUGES, type DeadLetterGauges } from "./instruments/dead-letters.ts";
import {
  DELIVERY_COUNTERS,
  DELIVERY_GAUGES,
  DELIVERY_HISTOGRAMS,
  type DeliveryCounters,
  type DeliveryGauges,
  type DeliveryHistograms,
} from "./instruments/deliveries.ts";
import { type Instrument, SECONDS, type Unlabelled } from "./instruments/instrument.ts";
import { HEALTH_GAUGES, type HealthGauges } from "./instruments/health.ts";
import { LOSS_GAUGES, type LossGauges } from "./instruments/losses.ts";
import { OPENSEARCH_GAUGES, type OpenSearchGauges } from "./instruments/opensearch.ts";
import {
  OUTBOX_COUNTERS,
  OUTBOX_GAUGES,
  OUTBOX_HISTOGRAMS,
  type OutboxCounters,
  type OutboxGauges,
  type OutboxHistograms,
} from "./instruments/outbox.ts";

// Names and labels are closed types, so a typo does not compile and request data cannot become a label. A label of type
// string holds a name that Weir controls: a method, a topic or a consumer group.

/** The counters and their labels. */
export interface Counters extends DeliveryCounters, OutboxCounters {
  "weir.request.refusals": { readonly method: string; readonly reason: Reason };
  "weir.ingest.events": { readonly protocol: "rpc" | "http"; readonly outcome: "accepted" | Reason };
  "weir.publish.records": {
    readonly topic: string;
    readonly outcome: "acknowledged" | "refused" | "unknown";
  };
  "weir.persist.records": {
    readonly outcome: "written" | "duplicate" | "conflict" | "redelivered" | "dead_lettered";
  };
  "weir.persist.batches": { readonly outcome: "stored" | "fenced" | "failed" };
  "weir.persist.skipped": { readonly kind: "NO_RECORD" | "LOST" | "ELSEWHERE" };
  "weir.persist.gaps": { readonly topic: string };
  "weir.dead_letters": { readonly reason: Reason };
  "weir.redrive.letters": {
    readonly outcome:
      | "replayed"
      | "undecodable"
      | "foreign_topic"
      | "budget_exhausted"
      | "too_large"
      | "refused";
  };
  "weir.redrive.chunks": { readonly outcome: "done" | "failed" | "fenced" };
  "weir.dead_letters.reconciled": { readonly outcome: "restored" | "moved" | "foreign" };
  "weir.store.retention.partitions": { readonly outcome: "detached" | "dropped" };
  "weir.store.retention.duplicates": Unlabelled;
  "weir.store.retention.rows": { readonly table: "dead_letter" | "replay" | "skip" | "audit_entry" };
  "weir.tail.events": { readonly source: "ring" | "store" };
  "weir.tail.reads": { readonly by: "reader" | "catch_up" };
  "weir.tail.gaps": { readonly reason: "LAG" | "EXPIRED" | "RESET" };
  "weir.trace.spans": { readonly outcome: "exported" | "failed" | "dropped" };
}

/** The histograms and their labels. */
export interface Histograms extends DeliveryHistograms, OutboxHistograms {
  "weir.request.duration": { readonly method: string; readonly code: string };
  "weir.ingest.event.size": { readonly protocol: "rpc" | "http" };
  "weir.ingest.batch.size": { readonly protocol: "rpc" | "http" };
  "weir.ingest.wait.duration": { readonly outcome: "reached" | "not_reached" | "capacity" };
  "weir.publish.duration": { readonly topic: string };
  "weir.publish.batch.size": { readonly topic: string };
  "weir.persist.batch.size": Unlabelled;
  "weir.persist.batch.duration": { readonly outcome: "stored" | "fenced" | "failed" };
  "weir.persist.age": Unlabelled;
  "weir.search.duration": {
    readonly method: "search" | "get" | "journey" | "facets" | "histogram" | "total" | "overview";
    readonly outcome: "ok" | Reason;
  };
}

/** The gauges and their labels. They are read at collection time. */
export interface Gauges
  extends DeadLetterGauges, DeliveryGauges, HealthGauges, LossGauges, OpenSearchGauges, OutboxGauges {
  "weir.connections.active": { readonly protocol: "http/1.1" | "h2" };
  "weir.streams.active": Unlabelled;
  "weir.api_keys.age": Unlabelled;
  "weir.request.bodies.size": Unlabelled;
  "weir.ingest.waiting": Unlabelled;
  "weir.producer.queue.records": Unlabelled;
  "weir.producer.queue.size": Unlabelled;
  "weir.consumer.lag": { readonly group: string; readonly topic: string; readonly partition: number };
  "weir.consumer.divergence": { readonly group: string; readonly topic: string; readonly partition: number };
  "weir.consumer.oldest.age": { readonly group: string; readonly topic: string; readonly partition: number };
  "weir.consumer.partitions": { readonly group: string; readonly state: "assigned" | "stopped" | "failed" };
  "weir.store.default_partition.rows": Unlabelled;
  "weir.store.terms.pending": Unlabelled;
  "weir.store.rollups.lag": Unlabelled;
  "weir.store.partitions.ahead": Unlabelled;
  "weir.store.partitions.detached": Unlabelled;
  "weir.search.waiting": Unlabelled;
  "weir.tail.streams": Unlabelled;
  "weir.tail.ring.size": Unlabelled;
  "weir.database.connections": {
    readonly pool: "write" | "read" | "export" | "tail" | "progress" | "admin" | "pull";
    readonly state: "idle" | "used" | "waiting";
  };
  "process.memory.usage": Unlabelled;
  "process.cpu.time": { readonly mode: "user" | "system" };
  "nodejs.eventloop.delay": { readonly statistic: "p50" | "p99" | "max" };
}

const METHOD = "the full RPC method name or the route's path";
const REASON = "a reason code from lib/core/reason.ts";
const TOPIC = "a topic's name";
const PROTOCOLS = ["rpc", "http"] as const;
const STORED = ["stored", "fenced", "failed"] as const;
const NONE = {} as const;

/** Every counter. Names follow OpenTelemetry; Prometheus shows them with underscores and ends counters in _total. */
export const COUNTERS: { readonly [N in keyof Counters]: Instrument<Counters[N]> } = {
  "weir.request.refusals": {
    unit: "{request}",
    help: "Requests that ended in an error, by reason. Requests that the client cancelled are excluded; weir.request.duration counts them with the code canceled.",
    labels: { method: METHOD, reason: REASON },
  },
  "weir.ingest.events": {
    unit: "{event}",
    help: "Events sent to Weir, by outcome.",
    labels: { protocol: PROTOCOLS, outcome: `accepted or ${REASON}` },
  },
  "weir.publish.records": {
    unit: "{record}",
    help: "Records handed to the producer, by outcome.",
    labels: { topic: TOPIC, outcome: ["acknowledged", "refused", "unknown"] },
  },
  "weir.persist.records": {
    unit: "{record}",
    help:
      "Records consumed from the event log, by outcome. duplicate: another record already stored the event; conflict: a duplicate " +
      "with different content; redelivered: the same record was read again.",
    labels: { outcome: ["written", "duplicate", "conflict", "redelivered", "dead_lettered"] },
  },
  "weir.persist.batches": {
    unit: "{batch}",
    help: "Transactions of the persist role, by outcome.",
    labels: { outcome: STORED },
  },
  "weir.persist.skipped": {
    unit: "{offset}",
    help: "Offsets skipped without storing a record, by cause. NO_RECORD: control records or aborted transactions. LOST: deleted by retention or compaction.",
    labels: { kind: ["NO_RECORD", "LOST", "ELSEWHERE"] },
  },
  "weir.persist.gaps": {
    unit: "{record}",
    help: "Records that the event log deleted before they were stored, or that can only have been stored in another database.",
    labels: { topic: TOPIC },
  },
  "weir.dead_letters": {
    unit: "{record}",
    help: "Records written to the dead-letter topic, by reason.",
    labels: { reason: REASON },
  },
  "weir.redrive.letters": {
    unit: "{letter}",
    help: "Dead letters processed by redrives, by outcome.",
    labels: {
      outcome: ["replayed", "undecodable", "foreign_topic", "budget_exhausted", "too_large", "refused"],
    },
  },
  "weir.redrive.chunks": {
    unit: "{chunk}",
    help: "Redrive chunks, by outcome. failed: the chunk will be retried; fenced: another worker took over the redrive.",
    labels: { outcome: ["done", "failed", "fenced"] },
  },
  "weir.dead_letters.reconciled": {
    unit: "{record}",
    help:
      "Records of the dead-letter topic that reconciliation acted on. restored: the dead letter had no row; moved: its row " +
      "pointed to another offset; foreign: the record is not a Weir dead letter.",
    labels: { outcome: ["restored", "moved", "foreign"] },
  },
  "weir.store.retention.partitions": {
    unit: "{partition}",
    help: "Table partitions removed by retention.",
    labels: { outcome: ["detached", "dropped"] },
  },
  "weir.store.retention.duplicates": {
    unit: "{row}",
    help: "Duplicate-event rows removed by retention.",
    labels: NONE,
  },
  "weir.store.retention.rows": {
    unit: "{row}",
    help: "Rows removed by WEIR_RETENTION_ACCOUNTING and WEIR_RETENTION_AUDIT_LOG.",
    labels: { table: ["dead_letter", "replay", "skip", "audit_entry"] },
  },
  "weir.tail.events": {
    unit: "{event}",
    help: "Events sent to tails, by source: the shared ring buffer, or the database for tails that have fallen behind it.",
    labels: { source: ["ring", "store"] },
  },
  "weir.tail.reads": {
    unit: "{statement}",
    help: "Statements that read events for tails: by the shared reader, or by a tail that is catching up.",
    labels: { by: ["reader", "catch_up"] },
  },
  "weir.tail.gaps": {
    unit: "{gap}",
    help: "Gaps that tails reported, as their requests allowed. LAG: the tail was too far behind; EXPIRED: retention had removed the events, or the event log was replaced or had lost events; RESET: a reset of offsets stored events behind the tail.",
    labels: { reason: ["LAG", "EXPIRED", "RESET"] },
  },
  "weir.trace.spans": {
    unit: "{span}",
    help: "Recorded spans, by outcome. failed: the endpoint did not accept them; dropped: the queue was full.",
    labels: { outcome: ["exported", "failed", "dropped"] },
  },
  ...OUTBOX_COUNTERS,
  ...DELIVERY_COUNTERS,
};

const AGES = [0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1_800, 3_600, 21_600, 86_400];
const BYTES = [256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576];
const RECORDS = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000];

/** Every histogram, with the upper bounds of its buckets. */
export const HISTOGRAMS: {
  readonly [N in keyof Histograms]: Instrument<Histograms[N]> & { readonly buckets: readonly number[] };
} = {
  "weir.request.duration": {
    unit: "s",
    help: "Duration of RPC calls and HTTP requests, by method and Connect code.",
    labels: { method: METHOD, code: "ok or a Connect error code" },
    buckets: SECONDS,
  },
  "weir.ingest.event.size": {
    unit: "By",
    help: "The encoded size of accepted events.",
    labels: { protocol: PROTOCOLS },
    buckets: BYTES,
  },
  "weir.ingest.batch.size": {
    unit: "{event}",
    help: "Events per batch request.",
    labels: { protocol: PROTOCOLS },
    buckets: RECORDS,
  },
  "weir.ingest.wait.duration": {
    unit: "s",
    help:
      "Time spent waiting for an event to reach the requested stage. not_reached: the deadline passed or the server stopped " +
      "first; capacity: the WEIR_PROGRESS_WAITS limit was reached.",
    labels: { outcome: ["reached", "not_reached", "capacity"] },
    buckets: SECONDS,
  },
  "weir.publish.duration": {
    unit: "s",
    help: "Time from queueing a record to its acknowledgement.",
    labels: { topic: TOPIC },
    buckets: SECONDS,
  },
  "weir.publish.batch.size": {
    unit: "{record}",
    help: "Records per produce request.",
    labels: { topic: TOPIC },
    buckets: RECORDS,
  },
  "weir.persist.batch.size": {
    unit: "{record}",
    help: "Records per stored batch of one partition.",
    labels: NONE,
    buckets: RECORDS,
  },
  "weir.persist.batch.duration": {
    unit: "s",
    help: "Time to store a batch, including the time that it is queued.",
    labels: { outcome: STORED },
    buckets: SECONDS,
  },
  "weir.persist.age": {
    unit: "s",
    help: "Time from accepting the oldest event of a transaction to storing it.",
    labels: NONE,
    buckets: AGES,
  },
  "weir.search.duration": {
    unit: "s",
    help: "Duration of a read (a page, an event, a journey, a summary or an overview), including queueing. Failed reads are included.",
    labels: {
      method: ["search", "get", "journey", "facets", "histogram", "total", "overview"],
      outcome: `ok or ${REASON}`,
    },
    buckets: SECONDS,
  },
  ...DELIVERY_HISTOGRAMS,
  ...OUTBOX_HISTOGRAMS,
};

/** Every gauge. */
export const GAUGES: { readonly [N in keyof Gauges]: Instrument<Gauges[N]> } = {
  "weir.connections.active": {
    unit: "{connection}",
    help: "Open connections.",
    labels: { protocol: ["http/1.1", "h2"] },
  },
  "weir.streams.active": { unit: "{stream}", help: "Open server streams.", labels: NONE },
  "weir.api_keys.age": {
    unit: "s",
    help: "Time since the server last loaded the API keys, normally under 10 s. From 30 s they can only publish, and after a day they stop working.",
    labels: NONE,
  },
  "weir.request.bodies.size": {
    unit: "By",
    help: "Memory held by request bodies that are being read. At WEIR_MAX_BODY_MEMORY, new requests are rejected.",
    labels: NONE,
  },
  "weir.ingest.waiting": {
    unit: "{event}",
    help: "Events whose senders are waiting for a later stage. A server with WEIR_TENANTS_ONLY does not report it.",
    labels: NONE,
  },
  "weir.producer.queue.records": { unit: "{record}", help: "Records queued or in flight.", labels: NONE },
  "weir.producer.queue.size": { unit: "By", help: "Bytes queued or in flight.", labels: NONE },
  "weir.consumer.lag": {
    unit: "{record}",
    help: "Consumer lag: records in the event log that are not accounted for yet, even while the consumer group is paused or stopped. Only one worker reports each partition, so the values can be summed.",
    labels: { group: "a consumer group's name", topic: TOPIC, partition: "a partition's number" },
  },
  "weir.consumer.divergence": {
    unit: "{record}",
    help: "The checkpoint minus the committed offset. Briefly positive after each batch; negative if someone moved the committed offsets.",
    labels: { group: "a consumer group's name", topic: TOPIC, partition: "a partition's number" },
  },
  "weir.consumer.oldest.age": {
    unit: "s",
    help: "Time since the oldest record that is not accounted for yet was accepted, or 0 if there is none.",
    labels: { group: "a consumer group's name", topic: TOPIC, partition: "a partition's number" },
  },
  "weir.consumer.partitions": {
    unit: "{partition}",
    help: "This member's partitions, by state: assigned (being read), stopped (retried automatically) or failed.",
    labels: { group: "a consumer group's name", state: ["assigned", "stopped", "failed"] },
  },
  ...LOSS_GAUGES,
  "weir.store.default_partition.rows": {
    unit: "{row}",
    help: "Rows in the default table partition. Above zero means that a partition was missing when they arrived.",
    labels: NONE,
  },
  "weir.store.terms.pending": {
    unit: "By",
    help: "Size of the unmerged search terms that the index role found in its last merge, or an estimate while merging is behind. Searches scan all of them. A few megabytes is normal under load.",
    labels: NONE,
  },
  "weir.store.rollups.lag": {
    unit: "{offset}",
    help: "Stored offsets not yet included in the hourly rollups, as of the last step. If it stays above zero, there is a backlog or events arrive faster than they are rolled up.",
    labels: NONE,
  },
  "weir.store.partitions.ahead": {
    unit: "{partition}",
    help: "Table partitions after the current partition. A value below two means that new partitions cannot be created, and the workers' /readyz says why. If the metric is absent, no worker has the maintain role.",
    labels: NONE,
  },
  "weir.store.partitions.detached": {
    unit: "{partition}",
    help: "Tables that retention has detached and that are not dropped yet.",
    labels: NONE,
  },
  "weir.tail.streams": { unit: "{stream}", help: "Open tails.", labels: NONE },
  "weir.tail.ring.size": {
    unit: "By",
    help: "Approximate memory used by the ring buffer of recent events that all tails share.",
    labels: NONE,
  },
  "weir.search.waiting": { unit: "{search}", help: "Reads waiting in the queue.", labels: NONE },
  "weir.database.connections": {
    unit: "{connection}",
    help: "Connections of a pool, by state. The read pool includes the connections of the export and tail pools.",
    labels: {
      pool: ["write", "read", "export", "tail", "progress", "admin", "pull"],
      state: ["idle", "used", "waiting"],
    },
  },
  "process.memory.usage": { unit: "By", help: "The resident memory of the process.", labels: NONE },
  "process.cpu.time": {
    unit: "s",
    help: "The CPU time that the process has used.",
    labels: { mode: ["user", "system"] },
  },
  "nodejs.eventloop.delay": {
    unit: "s",
    help: "How long the iterations of the event loop took, since the previous scrape or export.",
    labels: { statistic: ["p50", "p99", "max"] },
  },
  ...DEAD_LETTER_GAUGES,
  ...DELIVERY_GAUGES,
  ...HEALTH_GAUGES,
  ...OPENSEARCH_GAUGES,
  ...OUTBOX_GAUGES,
};
