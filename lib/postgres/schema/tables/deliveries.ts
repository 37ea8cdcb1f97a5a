import { type Circuit } from "#core/deliveries/circuit.ts";
import {
  type AttemptOutcome,
  type DeliveryState,
  type FailureReason,
  type Outcome,
} from "#core/deliveries/delivery.ts";
import { type Suspicion } from "#core/deliveries/isolation.ts";
import { type Lane } from "#core/deliveries/lane.ts";
import { type OverdueReason } from "#core/expectations/follow-ups.ts";
import { type SubscriptionSpec, type SubscriptionState } from "#core/subscriptions/subscription.ts";

import {
  bigint,
  boolean,
  customType,
  doublePrecision,
  integer,
  jsonb,
  pgSchema,
  primaryKey,
  smallint,
  sql,
  text,
  uuid,
} from "../../db/drizzle.ts";
import { bytea, int8, timestampMicros } from "../../db/encoding/columns.ts";
import { leaseColumns } from "../../db/lease.ts";

// migrations/0038_subscriptions.sql describes the columns.

const schema = pgSchema("delivery");
const defaultNow = (name: string) =>
  timestampMicros(name)
    .notNull()
    .default(sql`now()`);

export const subscriptions = schema.table("subscription", {
  key: integer().primaryKey().generatedAlwaysAsIdentity(),
  uid: uuid().notNull().defaultRandom(),
  id: text().notNull(),
  tenant: text().generatedAlwaysAs(sql`substring(id from '^(.*)/')`),
  revision: integer().notNull().default(1),
  description: text().notNull(),
  filter: text().notNull(),
  ordered: boolean().notNull(),
  retry: jsonb().$type<SubscriptionSpec["retry"]>().notNull(),
  delayMs: bigint("delay_ms", { mode: "number" }).notNull().default(0),
  lateAfterMs: bigint("late_after_ms", { mode: "number" }),
  expectEveryMs: bigint("expect_every_ms", { mode: "number" }),
  failureEvents: boolean("failure_events").notNull().default(false),
  destination: jsonb().$type<SubscriptionSpec["destination"]>().notNull(),
  secrets: bytea(),
  state: text().$type<SubscriptionState>().notNull().default("ACTIVE"),
  disabledReason: text("disabled_reason"),
  disabledAt: timestampMicros("disabled_at"),
  createdByOperator: boolean("created_by_operator").notNull().default(false),
  createdAt: defaultNow("created_at"),
  updatedAt: defaultNow("updated_at"),
  deletedAt: timestampMicros("deleted_at"),
  /** A trigger sets it. */
  filterChangedAt: timestampMicros("filter_changed_at"),
});

/** One row per subscription of a deleted tenant. */
export const removals = schema.table("removal", {
  subscription: integer().primaryKey(),
});

/** One row per subscription: its lease and health. */
export const queues = schema.table("queue", {
  id: integer("subscription").primaryKey(),
  ...leaseColumns(),
  /** Null means closed. */
  circuit: jsonb().$type<Circuit>(),
  lane: text().$type<Lane>().notNull().default("FAST"),
  failingSince: timestampMicros("failing_since"),
  lastSuccessAt: timestampMicros("last_success_at"),
  purgedUntil: timestampMicros("purged_until"),
  pullExpiredAt: timestampMicros("pull_expired_at"),
  resumedAt: timestampMicros("resumed_at"),
  nextLeaseAt: timestampMicros("next_lease_at"),
  lastTurnDelivery: int8("last_turn_delivery"),
});

export const deliveries = schema.table("delivery", {
  id: int8().primaryKey().generatedAlwaysAsIdentity(),
  position: int8()
    .notNull()
    .default(sql`nextval('delivery.position')`),
  subscription: integer().notNull(),
  source: text().notNull(),
  eventId: text("event_id").notNull(),
  eventType: text("event_type"),
  occurredAt: timestampMicros("occurred_at").notNull(),
  eventHash: uuid("event_hash").notNull(),
  dataSize: integer("data_size").notNull(),
  orderKey: int8("order_key"),
  coalesceKey: uuid("coalesce_key"),
  groupKey: int8("group_key"),
  state: text().$type<DeliveryState>().notNull().default("PENDING"),
  failureReason: text("failure_reason").$type<FailureReason>(),
  attemptCount: integer("attempt_count").notNull().default(0),
  scheduleStart: integer("schedule_start").notNull().default(0),
  storedAt: defaultNow("stored_at"),
  createdAt: defaultNow("created_at"),
  queuedAt: defaultNow("queued_at"),
  dueAt: timestampMicros("due_at").default(sql`now()`),
  leasedAt: timestampMicros("leased_at"),
  finishedAt: timestampMicros("finished_at"),
  isErased: boolean("is_erased").notNull().default(false),
  ageFrom: timestampMicros("age_from"),
  notBefore: timestampMicros("not_before"),
  suspicion: text().$type<Suspicion>(),
  cancelledAt: timestampMicros("cancelled_at"),
  waitId: int8("wait_id"),
  overdue: text().$type<OverdueReason>(),
  postponeCount: integer("postpone_count").notNull().default(0),
  leasedBy: text("leased_by"),
  earlierHolders: text("earlier_holders").array(),
});

const outcome = customType<{ data: Outcome }>({ dataType: () => "delivery.outcome" });

/** How removed deliveries ended that did not succeed. A trigger writes it. */
export const unsuccessful = schema.table(
  "unsuccessful",
  {
    occurredAt: timestampMicros("occurred_at").notNull(),
    finishedAt: timestampMicros("finished_at").notNull(),
    eventHash: uuid("event_hash").notNull(),
    subscription: integer().notNull(),
    outcome: outcome().notNull(),
  },
  (table) => [primaryKey({ columns: [table.occurredAt, table.eventHash, table.subscription] })],
);

/** When the newest of a subscription's removed deliveries was created. A trigger writes it. */
export const purged = schema.table("purged", {
  subscription: integer().primaryKey(),
  newestCreatedAt: timestampMicros("newest_created_at").notNull(),
});

export const attempts = schema.table(
  "attempt",
  {
    delivery: int8().notNull(),
    time: timestampMicros().notNull(),
    durationMs: doublePrecision("duration_ms").notNull(),
    outcome: text().$type<AttemptOutcome>().notNull(),
    httpStatus: smallint("http_status"),
    responsePreview: text("response_preview"),
    location: text(),
    error: text(),
    probe: boolean().notNull(),
    textRemoved: boolean("text_removed").notNull().default(false),
    consumer: text(),
    consumerVersion: text("consumer_version"),
    principal: text(),
    skipped: boolean().notNull().default(false),
  },
  (table) => [primaryKey({ columns: [table.delivery, table.time] })],
);

/** One row per subscription that has had a failure. */
export const failureSummaries = schema.table("failure_summary", {
  subscription: integer().primaryKey(),
  lastErrorAt: timestampMicros("last_error_at"),
  lastHttpStatus: smallint("last_http_status"),
  lastError: text("last_error"),
  unreported: integer().notNull().default(0),
  unreportedReason: text("unreported_reason"),
  reportAt: timestampMicros("report_at")
    .notNull()
    .default(sql`'-infinity'`),
  announcedAt: timestampMicros("announced_at"),
  circuitAnnounced: boolean("circuit_announced").notNull().default(false),
});

export const attemptCounts = schema.table(
  "attempt_count",
  {
    subscription: integer().notNull(),
    time: timestampMicros().notNull(),
    durationBin: smallint("duration_bin").notNull(),
    succeeded: integer().notNull(),
    failed: integer().notNull(),
    totalMs: doublePrecision("total_ms").notNull(),
  },
  (table) => [primaryKey({ columns: [table.subscription, table.time, table.durationBin] })],
);

/** An outbox for the log. See lib/postgres/subscriptions/notices.ts for the bodies. */
export const notices = schema.table(
  "notice",
  {
    kind: text().$type<"changes" | "event" | "problem" | "failure">().notNull(),
    id: int8().notNull().generatedAlwaysAsIdentity(),
    createdAt: defaultNow("created_at"),
    body: text().notNull(),
  },
  (table) => [primaryKey({ columns: [table.kind, table.id] })],
);

export const deliveryWorkers = schema.table("worker", {
  name: text().primaryKey(),
  aliveUntil: timestampMicros("alive_until").notNull(),
  startedAt: defaultNow("started_at"),
  keyIds: bytea("key_ids").array(),
  clockOffsetMs: doublePrecision("clock_offset_ms").notNull().default(0),
});
