import { boolean, jsonb, pgSchema, sql, text } from "../../db/drizzle.ts";
import { int8, timestampMicros } from "../../db/encoding/columns.ts";

/** One row per call of an admin method that writes. */
export const auditEntries = pgSchema("admin").table("audit_entry", {
  id: int8().primaryKey().generatedAlwaysAsIdentity(),
  time: timestampMicros()
    .notNull()
    .default(sql`now()`),
  principal: text().notNull(),
  method: text().notNull(),
  resource: text().notNull(),
  dryRun: boolean("dry_run").notNull(),
  result: text().notNull(),
  detail: jsonb().$type<Readonly<Record<string, unknown>>>().notNull().default({}),
  unchangedTenant: text("unchanged_tenant"),
});
