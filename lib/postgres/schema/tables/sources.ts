import { type Reason } from "#core/reason.ts";
import { type Scheme } from "#core/signatures/scheme.ts";
import { type Kept } from "#core/sources/kept.ts";
import { type AttributeLocations } from "#core/sources/locations.ts";

import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { boolean, integer, jsonb, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";

const admin = pgSchema("admin");

/** One row per source. */
export const sources = admin.table("source", {
  key: int8().primaryKey().generatedAlwaysAsIdentity(),
  id: text().notNull(),
  description: text().notNull(),
  scheme: jsonb().$type<Scheme>().notNull(),
  locations: jsonb().$type<AttributeLocations>().notNull(),
  tenant: text(),
  secrets: bytea().notNull(),
  oldSecretExpiresAt: timestampMicros("old_secret_expires_at"),
  revision: integer().notNull().default(1),
  createdAt: timestampMicros("created_at")
    .notNull()
    .default(sql`now()`),
  updatedAt: timestampMicros("updated_at")
    .notNull()
    .default(sql`now()`),
  acceptedCount: int8("accepted_count").notNull().default(0n),
  rejectedCounts: jsonb("rejected_counts").$type<Readonly<Record<string, number>>>().notNull().default({}),
  lastAcceptedAt: timestampMicros("last_accepted_at"),
  lastHandshakeAt: timestampMicros("last_handshake_at"),
  duplicateCount: int8("duplicate_count").notNull().default(0n),
  conflictCount: int8("conflict_count").notNull().default(0n),
  missingIdCount: int8("missing_id_count").notNull().default(0n),
  missingTypeCount: int8("missing_type_count").notNull().default(0n),
  kept: jsonb().$type<Kept>().notNull().default({}),
  readsArrays: boolean("reads_arrays").notNull().default(false),
  readsShopifyEvents: boolean("reads_shopify_events").notNull().default(false),
  idCoversQuery: boolean("id_covers_query").notNull().default(false),
});

/** Each source's latest rejected requests. */
export const rejections = admin.table(
  "source_rejection",
  {
    source: int8().notNull(),
    id: int8().notNull().generatedAlwaysAsIdentity(),
    rejectedAt: timestampMicros("rejected_at").notNull(),
    reason: text().$type<Reason>().notNull(),
    deliveryId: text("delivery_id").notNull(),
    likelyCause: text("likely_cause").notNull(),
    verified: boolean().notNull(),
  },
  (table) => [primaryKey({ columns: [table.source, table.id] })],
);
