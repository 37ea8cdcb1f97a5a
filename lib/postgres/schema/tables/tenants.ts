import { type TenantLimits } from "#core/tenants/limits.ts";

import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { boolean, jsonb, pgSchema, primaryKey, sql, text, uuid } from "../../db/drizzle.ts";

const admin = pgSchema("admin");

/** One row per tenant that has had a token or has been updated. */
export const tenants = admin.table("tenant", {
  id: text().primaryKey(),
  displayName: text("display_name").notNull().default(""),
  limits: jsonb().$type<Partial<TenantLimits>>().notNull().default({}),
});

/** One row per tenant that has had a recovery or a repeated failure. */
export const tenantBudgets = admin.table("tenant_budget", {
  tenant: text().primaryKey(),
  spentUntil: timestampMicros("spent_until").notNull(),
});

/** One row per tenant token. */
export const tenantTokens = admin.table(
  "tenant_token",
  {
    id: int8().generatedAlwaysAsIdentity(),
    tenant: text().notNull(),
    hash: bytea().notNull(),
    readOnly: boolean("read_only").notNull(),
    description: text().notNull(),
    createdAt: timestampMicros("created_at").notNull(),
    expiresAt: timestampMicros("expires_at").notNull(),
  },
  (table) => [primaryKey({ columns: [table.tenant, table.id] })],
);

/** One row per key that signs viewer tokens. */
export const viewerKeys = admin.table("viewer_key", {
  id: uuid().primaryKey().defaultRandom(),
  tenant: text(),
  apiKeyHash: bytea("api_key_hash"),
  secret: bytea().notNull(),
  createdAt: timestampMicros("created_at")
    .notNull()
    .default(sql`now()`),
});

/** One row, with the key for tenants' cursors and page tokens. */
export const cursorKey = admin.table("cursor_key", {
  id: boolean().primaryKey().default(true),
  key: bytea().notNull(),
});
