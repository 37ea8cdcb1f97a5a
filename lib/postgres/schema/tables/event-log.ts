import { int8, timestampMicros } from "../../db/encoding/columns.ts";
import { bigint, integer, pgSchema, text, uuid } from "../../db/drizzle.ts";
import { leaseColumns } from "../../db/lease.ts";

const eventLog = pgSchema("event_log");

/** The topics of the event log, if it is in PostgreSQL. */
export const logTopics = eventLog.table("topic", {
  name: text().primaryKey(),
  id: uuid().notNull().defaultRandom(),
  retentionMs: bigint("retention_ms", { mode: "number" }).notNull(),
  restoredAt: timestampMicros("restored_at"),
});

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
