import { boolean, integer, jsonb, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";
import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { leaseColumns } from "../../db/lease.ts";

const consumer = pgSchema("consumer");

/** The index of dead letters, keyed by the original record's position. `letter*` is the position in the dead-letter topic. */
export const deadLetters = consumer.table(
  "dead_letter",
  {
    group: text("group_id").notNull(),
    topic: text().notNull(),
    partition: integer().notNull(),
    offset: int8().notNull(),
    reason: text().notNull(),
    detail: text().notNull(),
    time: timestampMicros().notNull(),
    recordTime: timestampMicros("record_time").notNull(),
    recordedAt: timestampMicros("recorded_at")
      .notNull()
      .default(sql`now()`),
    letterTopic: text("letter_topic").notNull(),
    letterPartition: integer("letter_partition"),
    letterOffset: int8("letter_offset"),
    attempt: integer().notNull(),
    replays: integer().notNull().default(0),
    replayedAt: timestampMicros("replayed_at"),
    resolvedAt: timestampMicros("resolved_at"),
    /** Null if the dead letter was superseded rather than dismissed. */
    resolvedBy: text("resolved_by"),
    resolveNote: text("resolve_note"),
    /** The first dead letter of the same record, if this one is a failed replay. */
    firstPartition: integer("first_partition"),
    firstOffset: int8("first_offset"),
    source: text(),
    id: text(),
    type: text(),
    subject: text(),
    eventTime: timestampMicros("event_time"),
    principal: text(),
    valueSize: integer("value_size"),
    preview: bytea(),
    erasedAt: timestampMicros("erased_at"),
    /** Only of a conflict. */
    tenant: text(),
  },
  (table) => [primaryKey({ columns: [table.group, table.topic, table.partition, table.offset] })],
);

/** Records in a dead-letter topic that are not Weir's dead letters. */
export const foreignRecords = consumer.table(
  "foreign_letter",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    offset: int8().notNull(),
    time: timestampMicros().notNull(),
    why: text().notNull(),
    valueSize: integer("value_size"),
    keyPreview: bytea("key_preview"),
    preview: bytea(),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition, table.offset] })],
);

/** RUNNING includes waiting for a worker. COMPLETED and CANCELLED are final. */
export type RedriveState = "RUNNING" | "PAUSED" | "COMPLETED" | "CANCELLED";

/** REPLAYED: published again. REFUSED: rejected by the log. The others say why a dead letter cannot be replayed. */
export type RedriveOutcome =
  | "REPLAYED"
  | "UNDECODABLE"
  | "FOREIGN_TOPIC"
  | "BUDGET_EXHAUSTED"
  | "TOO_LARGE"
  | "REFUSED";

/** The number of dead letters per outcome. A missing outcome means zero. */
export type RedriveCounts = Readonly<Partial<Record<RedriveOutcome, number>>>;

/** Bulk replays of dead letters. A group has at most one that has not ended. */
export const redrives = pgSchema("admin").table("redrive", {
  id: text().primaryKey(),
  group: text("group_id").notNull(),
  state: text().$type<RedriveState>().notNull(),
  filter: text().notNull(),
  reason: text(),
  maxPerSecond: integer("max_per_second").notNull(),
  dryRun: boolean("dry_run").notNull(),
  snapshotTime: timestampMicros("snapshot_time").notNull(),
  planned: integer(),
  cursorTime: timestampMicros("cursor_time"),
  cursorTopic: text("cursor_topic"),
  cursorPartition: integer("cursor_partition"),
  cursorOffset: int8("cursor_offset"),
  counts: jsonb().$type<RedriveCounts>().notNull().default({}),
  error: text(),
  failures: integer().notNull().default(0),
  startedBy: text("started_by").notNull(),
  startedAt: timestampMicros("started_at")
    .notNull()
    .default(sql`now()`),
  updatedAt: timestampMicros("updated_at")
    .notNull()
    .default(sql`now()`),
  endedAt: timestampMicros("ended_at"),
  ...leaseColumns(),
});
