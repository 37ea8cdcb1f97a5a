import { type DeliveryCount } from "#core/erasures/deliveries.ts";
import { type ErasureCounts } from "#core/erasures/erasure.ts";
import { type Scan } from "#core/erasures/scan.ts";

import { boolean, jsonb, pgSchema, sql, text, uuid } from "../../db/drizzle.ts";
import { int8, timestampMicros } from "../../db/encoding/columns.ts";
import { leaseColumns } from "../../db/lease.ts";

const admin = pgSchema("admin");

/** Requests to erase, with their progress. workers/erasures/steps.ts describes the phases. */
export const erasures = admin.table("erasure", {
  id: int8().primaryKey().generatedAlwaysAsIdentity(),
  state: text().$type<"RUNNING" | "COMPLETED" | "CANCELLED">().notNull().default("RUNNING"),
  phase: text()
    .$type<"STORING" | "EVENTS" | "HELD" | "DEAD_LETTERS" | "DELIVERIES" | "ENDING">()
    .notNull()
    .default("STORING"),
  /** With `scan`, it is a Containing as JSON. */
  filter: text(),
  reason: text().notNull(),
  endOffsets: jsonb("end_offsets").$type<Readonly<Record<number, string>>>(),
  cursor: jsonb().$type<readonly string[]>(),
  isLastPass: boolean("is_last_pass").notNull().default(false),
  lastItem: int8("last_item").notNull().default(0n),
  erasedItem: int8("erased_item").notNull().default(0n),
  counts: jsonb().$type<ErasureCounts>().notNull().default({}),
  outboxes: text().array().notNull(),
  unreachedOutboxes: text("unreached_outboxes").array().notNull().default([]),
  waitingFor: text("waiting_for"),
  error: text(),
  eventsExpireAt: timestampMicros("events_expire_at"),
  deadLettersExpireAt: timestampMicros("dead_letters_expire_at"),
  startedBy: text("started_by").notNull(),
  startedAt: timestampMicros("started_at").notNull(),
  updatedAt: timestampMicros("updated_at")
    .notNull()
    .default(sql`now()`),
  erasedAt: timestampMicros("erased_at"),
  endedAt: timestampMicros("ended_at"),
  ...leaseColumns(),
  scan: jsonb().$type<Scan>(),
  cancelledDeliveries: jsonb("cancelled_deliveries").$type<readonly DeliveryCount[]>().notNull().default([]),
});

/** The list of erased events and dead letters. */
export const erasedItems = admin.table("erased_item", {
  id: int8().primaryKey().generatedAlwaysAsIdentity(),
  erasure: int8().notNull(),
  name: text().notNull(),
  nameHash: uuid("name_hash").notNull(),
  time: timestampMicros().notNull(),
  isTimeless: boolean("is_timeless").notNull(),
  erasedAt: timestampMicros("erased_at").notNull(),
  erasedBy: text("erased_by").notNull(),
});
