import { integer, pgSchema, text, uuid } from "#postgres/db/drizzle.ts";
import { bytea, timestampMicros } from "#postgres/db/encoding/columns.ts";

/** Columnar copies of the searchable fields of events. Each row covers many events of one day. */
export const rowGroups = pgSchema("events").table("row_group", {
  id: uuid().primaryKey().defaultRandom(),
  day: timestampMicros().notNull(),
  firstTime: timestampMicros("first_time").notNull(),
  lastTime: timestampMicros("last_time").notNull(),
  events: integer().notNull(),
  leastEvents: integer("least_events"),
  times: bytea().notNull(),
  severities: bytea().notNull(),
  types: bytea(),
  sources: bytea(),
  subjects: bytea(),
  tags: bytea(),
  extensions: text().array().notNull(),
  extensionValues: bytea("extension_values").array().notNull(),
  terms: integer().array(),
  termEnds: integer("term_ends").array(),
  termEvents: bytea("term_events"),
});
