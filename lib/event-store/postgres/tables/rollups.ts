import { integer, pgSchema, primaryKey, smallint, sql, text } from "#postgres/db/drizzle.ts";
import { int8, timestampMicros } from "#postgres/db/encoding/columns.ts";

const events = pgSchema("events");

/** Event counts per hour. */
export const hourlyRollups = events.table(
  "rollup",
  {
    kind: smallint().notNull(),
    hour: timestampMicros().notNull(),
    value: text().notNull(),
    severity: smallint().notNull(),
    count: int8().notNull(),
  },
  (table) => [primaryKey({ columns: [table.kind, table.hour, table.value, table.severity] })],
);

/** Event counts per day, which triggers derive from the hourly ones. */
export const dailyRollups = events.table(
  "rollup_day",
  {
    kind: smallint().notNull(),
    value: text().notNull(),
    day: timestampMicros().notNull(),
    severity: smallint().notNull(),
    count: int8().notNull(),
  },
  (table) => [primaryKey({ columns: [table.kind, table.value, table.day, table.severity] })],
);

/** The segments of each partition's log between checkpoint resets, and how far rollups and row groups cover them. */
export const logSegments = events.table("rollup_era", {
  id: int8("era").primaryKey().generatedAlwaysAsIdentity(),
  group: text("group_id").notNull(),
  topic: text().notNull(),
  partition: integer().notNull(),
  nextOffset: int8("next_offset").notNull(),
  groupedOffset: int8("grouped_offset").notNull().default(0n),
  movedOffset: int8("moved_offset").notNull().default(0n),
  endOffset: int8("end_offset"),
  since: timestampMicros().notNull(),
  until: timestampMicros()
    .notNull()
    .default(sql`'infinity'`),
  summedAt: timestampMicros("summed_at"),
});
