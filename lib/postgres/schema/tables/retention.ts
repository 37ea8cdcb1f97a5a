import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { integer, jsonb, pgSchema, primaryKey, text, uuid } from "../../db/drizzle.ts";

/** The offsets of events that retention has removed. */
export const expiredRanges = pgSchema("consumer").table(
  "expired_range",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    logSince: timestampMicros("log_since").notNull(),
    from: int8("from_offset").notNull(),
    to: int8("to_offset").notNull(),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition, table.logSince, table.to] })],
);

/** Expired events that deliveries still need. */
export const keptEvents = pgSchema("delivery").table(
  "held_event",
  {
    eventHash: uuid("event_hash").notNull(),
    occurredAt: timestampMicros("occurred_at").notNull(),
    envelope: text().notNull(),
    data: bytea(),
  },
  (table) => [primaryKey({ columns: [table.eventHash, table.occurredAt] })],
);

/** The database's size on each recent day, with the settings of the worker that measured it. */
export const databaseSizes = pgSchema("admin").table("database_size", {
  day: timestampMicros().primaryKey(),
  bytes: int8().notNull(),
  lowestBytes: int8("lowest_bytes").notNull(),
  capacity: int8(),
  retention: jsonb(),
});
