import { boolean, integer, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";
import { int8, timestampMicros } from "../../db/encoding/columns.ts";

/** Records whose event was already stored. */
export const duplicates = pgSchema("events").table(
  "duplicate",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    offset: int8().notNull(),
    occurredAt: timestampMicros("occurred_at").notNull(),
    source: text().notNull(),
    id: text().notNull(),
    differs: boolean().notNull(),
    firstId: text("first_id"),
    firstOccurredAt: timestampMicros("first_occurred_at"),
    recordedAt: timestampMicros("recorded_at")
      .notNull()
      .default(sql`now()`),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition, table.offset] })],
);
