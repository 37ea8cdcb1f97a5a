import { bytea, timestampMicros } from "../../db/encoding/columns.ts";
import { pgSchema, primaryKey, text, uuid } from "../../db/drizzle.ts";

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
