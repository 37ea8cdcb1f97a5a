import { type DeliverySelection } from "#core/deliveries/selection.ts";

import { boolean, integer, jsonb, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";
import { int8, timestampMicros } from "../../db/encoding/columns.ts";
import { leaseColumns } from "../../db/lease.ts";
import { type notices } from "./deliveries.ts";

// migrations/0039_recoveries.sql describes the columns.

const schema = pgSchema("delivery");
const defaultNow = (name: string) =>
  timestampMicros(name)
    .notNull()
    .default(sql`now()`);

type Mode = "FAILED" | "MISSING" | "ALL" | "UNDO_CANCEL" | "CANCEL";

/** The end offset of each partition of the events topic that has records, and the group that stores them. */
export interface LogEnds {
  readonly group: string;
  readonly topic: string;
  readonly offsets: Readonly<Record<number, string>>;
}

export const recoveries = schema.table("recovery", {
  id: int8().primaryKey().generatedAlwaysAsIdentity(),
  subscription: integer().notNull(),
  mode: text().$type<Mode>().notNull(),
  filter: text().notNull().default(""),
  selection: jsonb().$type<DeliverySelection>(),
  state: text().$type<"RUNNING" | "COMPLETED" | "CANCELLED">().notNull().default("RUNNING"),
  since: timestampMicros().notNull(),
  until: timestampMicros(),
  byFailureTime: boolean("by_failure_time").notNull().default(false),
  isCatchUp: boolean("is_catch_up").notNull().default(false),
  cursor: jsonb().$type<readonly string[]>(),
  planned: boolean().notNull().default(false),
  retried: int8().notNull().default(0n),
  replayed: int8().notNull().default(0n),
  created: int8().notNull().default(0n),
  mayRepeat: int8("may_repeat").notNull().default(0n),
  cancelled: int8().notNull().default(0n),
  logEnds: jsonb("log_ends").$type<LogEnds>(),
  passStartedAt: timestampMicros("pass_started_at"),
  unstored: int8().notNull().default(0n),
  snapshotAt: timestampMicros("snapshot_at"),
  followsRecovery: boolean("follows_recovery").notNull().default(false),
  undoes: int8(),
  error: text(),
  startedBy: text("started_by").notNull(),
  startedAt: defaultNow("started_at"),
  updatedAt: defaultNow("updated_at"),
  endedAt: timestampMicros("ended_at"),
});

export const recoveryItems = schema.table(
  "recovery_item",
  {
    recovery: int8().notNull(),
    id: int8().notNull().generatedAlwaysAsIdentity(),
    storedAt: timestampMicros("stored_at").notNull(),
    sequence: int8().notNull(),
    occurredAt: timestampMicros("occurred_at").notNull(),
    dataSize: integer("data_size").notNull(),
    mayRepeat: boolean("may_repeat").notNull(),
    source: text().notNull(),
    eventId: text("event_id").notNull(),
  },
  (table) => [primaryKey({ columns: [table.recovery, table.storedAt, table.sequence, table.id] })],
);

/** One lease for each kind of notice. */
export const publishers = schema.table("publisher", {
  id: text("kind").$type<typeof notices.$inferSelect.kind>().primaryKey(),
  ...leaseColumns(),
});
