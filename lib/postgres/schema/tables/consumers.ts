import { type DesiredState, type MemberState } from "#core/consumers/state.ts";

import { integer, jsonb, pgSchema, primaryKey, sql, text } from "../../db/drizzle.ts";
import { int8, timestampMicros } from "../../db/encoding/columns.ts";
import { leaseColumns } from "../../db/lease.ts";

const consumer = pgSchema("consumer");

/** A consumer group's position in each partition. */
export const checkpoints = consumer.table(
  "checkpoint",
  {
    group: text("group_id").notNull(),
    topic: text().notNull(),
    partition: integer().notNull(),
    nextOffset: int8("next_offset"),
    highWater: int8("high_water"),
    owner: text().notNull(),
    epoch: int8().notNull(),
    generation: int8().notNull().default(1n),
    records: int8().notNull().default(0n),
    lastRecordOffset: int8("last_record_offset"),
    lastRecordChecksum: integer("last_record_checksum"),
    logId: text("log_id"),
    logSince: timestampMicros("log_since")
      .notNull()
      .default(sql`'-infinity'`),
    updatedAt: timestampMicros("updated_at")
      .notNull()
      .default(sql`now()`),
  },
  (table) => [primaryKey({ columns: [table.group, table.topic, table.partition] })],
);

/** The desired state of each consumer group. */
export const groupControls = consumer.table("control", {
  group: text("group_id").primaryKey(),
  desired: text().$type<DesiredState>().notNull(),
  revision: int8().notNull().default(1n),
  changedBy: text("changed_by").notNull(),
  changedAt: timestampMicros("changed_at")
    .notNull()
    .default(sql`now()`),
});

/** The latest heartbeat of each worker in a group. */
export const members = consumer.table(
  "member",
  {
    group: text("group_id").notNull(),
    worker: text().notNull(),
    memberId: text("member_id").notNull(),
    state: text().$type<MemberState>().notNull(),
    revision: int8().notNull(),
    generation: int8().notNull(),
    partitions: integer().array().$type<readonly number[]>().notNull(),
    records: int8().notNull(),
    error: text().notNull(),
    startedAt: timestampMicros("started_at").notNull(),
    heartbeatAt: timestampMicros("heartbeat_at")
      .notNull()
      .default(sql`now()`),
  },
  (table) => [primaryKey({ columns: [table.group, table.worker] })],
);

/** A restart's progress. Its group is RESTARTING during the first two steps and RUNNING afterwards. */
export type RestartStep = "DRAINING" | "MOVING" | "STARTING" | "COMPLETED";

/** How a restart's target offsets are chosen. */
export type RestartKind = "STORED" | "EARLIEST" | "LATEST" | "TIME" | "EXPLICIT";

/** A seek as it is stored. Offsets are strings because JSON numbers lose precision above 2^53. */
export interface SeekJson {
  readonly topic: string;
  readonly partition: number;
  readonly from: string | null;
  readonly to: string;
  readonly logStart: string;
  readonly logEnd: string;
  readonly topicId: string | null;
  /** Absent if no records were lost, or Weir 0.10 planned the restart. */
  readonly lostFrom?: string;
}

/** Restarts of consumer groups. A group has at most one that has not ended. */
export const restarts = consumer.table("restart", {
  id: text().primaryKey(),
  group: text("group_id").notNull(),
  step: text().$type<RestartStep>().notNull(),
  target: jsonb().$type<{ readonly kind: RestartKind }>().notNull(),
  seeks: jsonb().$type<readonly SeekJson[]>().notNull(),
  generation: int8(),
  reason: text(),
  error: text(),
  startedBy: text("started_by").notNull(),
  startedAt: timestampMicros("started_at")
    .notNull()
    .default(sql`now()`),
  updatedAt: timestampMicros("updated_at")
    .notNull()
    .default(sql`now()`),
  endedAt: timestampMicros("ended_at"),
  ...leaseColumns(),
});
