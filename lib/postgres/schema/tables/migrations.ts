import { boolean, integer, pgSchema, sql, text } from "../../db/drizzle.ts";
import { timestampMicros } from "../../db/encoding/columns.ts";

/** One row per migration file that has been applied. */
export const appliedMigrations = pgSchema("migration").table("applied", {
  name: text().primaryKey(),
  sha256: text().notNull(),
  appliedAt: timestampMicros("applied_at")
    .notNull()
    .default(sql`now()`),
});

/** One row: the oldest release that may use the database. */
export const minimumVersion = pgSchema("migration").table("minimum_version", {
  isOnly: boolean("is_only").primaryKey().default(true),
  version: text().notNull(),
  featureLevel: integer("feature_level").notNull(),
});
