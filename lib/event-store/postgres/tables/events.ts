import {
  customType,
  integer,
  jsonb,
  pgSchema,
  primaryKey,
  smallint,
  sql,
  text,
  uuid,
} from "#postgres/db/drizzle.ts";
import { bytea, int8, timestampMicros } from "#postgres/db/encoding/columns.ts";

const schema = pgSchema("events");

/** PostgreSQL's one-byte `"char"`, which is not `char(1)`. */
const singleByteChar = customType<{ data: string }>({ dataType: () => '"char"' });

/** The stored events, partitioned by `occurredAt`. */
export const events = schema.table(
  "event",
  {
    occurredAt: timestampMicros("occurred_at").notNull(),
    source: text().notNull(),
    id: text().notNull(),
    type: text().notNull(),
    subject: text(),
    timeText: text("time_text"),
    dataschema: text(),
    datacontenttype: text(),
    extensions: jsonb().notNull(),
    data: bytea(),
    dataSize: integer("data_size").notNull(),
    dataForm: singleByteChar("data_form"),
    readableData: bytea("readable_data"),
    dataTypeUrl: text("data_type_url"),
    topic: text().notNull(),
    partition: integer().notNull(),
    offset: int8().notNull(),
    receiveTime: timestampMicros("receive_time").notNull(),
    storedAt: timestampMicros("stored_at")
      .notNull()
      .default(sql`now()`),
    principal: text().notNull(),
    traceParent: text("trace_parent"),
    traceState: text("trace_state"),
    severity: smallint(),
    tags: text().array().notNull(),
    terms: integer().array().notNull(),
    shape: int8().notNull().default(0n),
    erasedAt: timestampMicros("erased_at"),
  },
  (table) => [primaryKey({ columns: [table.occurredAt, table.source, table.id] })],
);

/** Where each event without a time, or with an idempotency key, is stored, so that its retries are recognised. */
export const timelessKeys = schema.table("timeless_key", {
  eventHash: uuid("event_hash").primaryKey(),
  occurredAt: timestampMicros("occurred_at").notNull(),
  eventId: text("event_id"),
  claimedAt: timestampMicros("claimed_at"),
});

/** How far retention has removed events from each partition. */
export const logFloors = schema.table(
  "log_floor",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    nextOffset: int8("next_offset").notNull(),
    receiveTime: timestampMicros("receive_time").notNull(),
    logSince: timestampMicros("log_since")
      .notNull()
      .default(sql`'-infinity'`),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition] })],
);
