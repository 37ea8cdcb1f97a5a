import { type TrackedFinding } from "#core/alerts/state.ts";
import { type RetentionSettings } from "#core/retention/consent.ts";
import { type ProcessFault } from "#runtime/process-faults.ts";

import { timestampMicros } from "../../db/encoding/columns.ts";
import { boolean, jsonb, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";

/** A background task that keeps failing or, if it has a code, a fault of a whole process or of its settings. */
export interface Fault extends Partial<Pick<ProcessFault, "process">> {
  readonly code?: ProcessFault["code"] | "RETENTION_UNCONFIRMED";
  readonly role: string;
  /** Names the task and the cause. */
  readonly message: string;
  /** The task only waits for another session's lock, and has time to. The message is its name. */
  readonly isPostponed?: boolean;
  /** The settings that wait for consent. A worker of 0.14.0 names them only in the message. */
  readonly settings?: RetentionSettings;
}

/** The current faults of each server and worker that has any. */
export const workerFaults = pgSchema("admin").table("worker_fault", {
  worker: text().primaryKey(),
  faults: jsonb().$type<readonly Fault[]>().notNull(),
  reportedAt: timestampMicros("reported_at")
    .notNull()
    .default(sql`now()`),
});

/** What the servers remember in order to announce each finding once. It has one row. */
export const alertState = pgSchema("admin").table("alert_state", {
  onlyRow: boolean("only_row").primaryKey().default(true),
  tracked: jsonb().$type<readonly TrackedFinding[]>().notNull(),
});

/** The time before which every record of a topic has been processed. */
export const watermarks = pgSchema("consumer").table("watermark", {
  topic: text().primaryKey(),
  storedUntil: timestampMicros("stored_until").notNull(),
});

/** The periods whose events may have left the log before they were stored. Functions in the database add them. */
export const lossPeriods = pgSchema("consumer").table(
  "loss_period",
  {
    topic: text().notNull(),
    since: timestampMicros().notNull(),
    until: timestampMicros().notNull(),
    acknowledgedAt: timestampMicros("acknowledged_at"),
    isLogReplaced: boolean("is_log_replaced").notNull().default(true),
    isFailover: boolean("is_failover").notNull().default(false),
  },
  (table) => [primaryKey({ columns: [table.topic, table.since] })],
);
