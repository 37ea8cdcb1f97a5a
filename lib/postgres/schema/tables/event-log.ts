import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { bigint, integer, pgSchema, primaryKey, sql, text, uuid } from "../../db/drizzle.ts";
import { leaseColumns } from "../../db/lease.ts";

const eventLog = pgSchema("event_log");

/** The topics of the event log, if it is in PostgreSQL. */
export const logTopics = eventLog.table("topic", {
  name: text().primaryKey(),
  id: uuid().notNull().defaultRandom(),
  retentionMs: bigint("retention_ms", { mode: "number" }).notNull(),
  restoredAt: timestampMicros("restored_at"),
});

/** The partitions of each topic. */
export const logPartitions = eventLog.table("partition", {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  topic: text().notNull(),
  partition: integer().notNull(),
  startOffset: int8("start_offset").notNull().default(0n),
});

/** The records that one append wrote to one partition. */
export const logBatches = eventLog.table(
  "batch",
  {
    partitionId: integer("partition_id").notNull(),
    recordCount: integer("record_count").notNull(),
    endOffset: int8("end_offset").notNull(),
    maxTimestamp: int8("max_timestamp").notNull(),
    runningMaxTimestamp: int8("running_max_timestamp").notNull(),
    producer: int8().notNull(),
    sequence: int8().notNull(),
    appendedAt: timestampMicros("appended_at")
      .notNull()
      .default(sql`now()`),
    records: bytea().notNull(),
  },
  (table) => [primaryKey({ columns: [table.partitionId, table.endOffset] })],
);

/** The members of the consumer groups. */
export const logMembers = eventLog.table("member", {
  id: text().primaryKey(),
  group: text("group_id").notNull(),
  topic: text().notNull(),
  clientId: text("client_id").notNull(),
  host: text().notNull(),
  aliveUntil: timestampMicros("alive_until").notNull(),
});

/** For each consumer group and partition, the member that leases it and the committed offset. */
export const logAssignments = eventLog.table("assignment", {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  group: text("group_id").notNull(),
  topic: text().notNull(),
  partition: integer().notNull(),
  committedOffset: int8("committed_offset"),
  ...leaseColumns(),
});

/** The records of unresolved dead letters, by their position in the dead-letter topic. */
export const deadLetterCopies = eventLog.table(
  "dead_letter_copy",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    offset: int8().notNull(),
    writtenAt: timestampMicros("written_at").notNull(),
    record: bytea().notNull(),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition, table.offset] })],
);
