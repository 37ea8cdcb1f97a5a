import { int8, timestampMicros } from "../../db/encoding/columns.ts";
import { boolean, integer, jsonb, pgSchema, sql, text } from "../../db/drizzle.ts";

/** One row per hold that `weir restore` has placed. At most one is not released. */
export const restores = pgSchema("admin").table("restore", {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  heldAt: timestampMicros("held_at")
    .notNull()
    .default(sql`now()`),
  releasedAt: timestampMicros("released_at"),
  /** The erasure of the last list that was given, unless that was empty. */
  erasure: int8(),
  hasErasedList: boolean("has_erased_list").notNull().default(false),
  /** The backup may lack the outbox entries that were published since then. Null if the event log is Kafka. */
  resendSince: timestampMicros("resend_since"),
  /** For the id of each outbox, whether those entries have been made pending again. */
  outboxes: jsonb().$type<Readonly<Record<string, boolean>>>().notNull().default({}),
  /** When a checkpoint of the backup last changed. Workers lower it to the oldest accept time that they read during the hold. */
  lastStoredAt: timestampMicros("last_stored_at"),
  /** When a worker first set out to store events during the hold. */
  storingSince: timestampMicros("storing_since"),
  /** When an operator confirmed that the events since the backup were sent again, or stay lost. */
  acknowledgedAt: timestampMicros("acknowledged_at"),
});

/** How far each outbox has been compared with the event log. */
export const outboxChecks = pgSchema("admin").table("outbox_check", {
  outbox: text().primaryKey(),
  checkedUntil: timestampMicros("checked_until").notNull(),
  /** When an entry was published whose record the log has lost. */
  lostAt: timestampMicros("lost_at"),
  /** When a resend last made entries pending. */
  resentAt: timestampMicros("resent_at"),
});
