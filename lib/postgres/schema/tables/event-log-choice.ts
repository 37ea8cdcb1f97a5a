import { boolean, pgSchema, text } from "../../db/drizzle.ts";

/** At most one row: which event log the installation has. */
export const eventLogChoice = pgSchema("admin").table("event_log", {
  isOnly: boolean("is_only").primaryKey().default(true),
  kind: text().notNull(),
  isUsed: boolean("is_used").notNull().default(false),
});
