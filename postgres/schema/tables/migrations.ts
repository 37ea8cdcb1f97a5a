import { pgSchema, sql, text } from "../../db/drizzle.ts";
import { timestampMicros } from "../../db/columns.ts";

/** One row per migration file that has been applied. */
export const appliedMigrations = pgSchema("migration").table("applied", {
  name: text().primaryKey(),
  sha256: text().notNull(),
  appliedAt: timestampMicros("applied_at")
    .notNull()
    .default(sql`now()`),
});
