import { boolean, pgSchema, text, uuid } from "../../db/drizzle.ts";

/** One row per described event type. */
export const eventTypes = pgSchema("admin").table("event_type", {
  type: text().primaryKey(),
  description: text().notNull(),
  schema: text().notNull(),
  example: text().notNull(),
  public: boolean().notNull(),
  deprecated: boolean().notNull(),
  etag: uuid().notNull().defaultRandom(),
});
