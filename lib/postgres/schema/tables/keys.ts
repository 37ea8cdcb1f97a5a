import { bytea, timestampMicros } from "../../db/encoding/columns.ts";
import { pgSchema, sql, text } from "../../db/drizzle.ts";

const admin = pgSchema("admin");

/** One row per API key. */
export const apiKeys = admin.table("api_key", {
  id: text().primaryKey(),
  hash: bytea().notNull(),
  scopes: text().array().notNull(),
  description: text().notNull(),
  createdAt: timestampMicros("created_at")
    .notNull()
    .default(sql`now()`),
  expiresAt: timestampMicros("expires_at"),
  lastUsedAt: timestampMicros("last_used_at"),
});
