import { utf8Length } from "../lib/core/encoding/utf8.ts";
import { IDEMPOTENCY_KEY_EXTENSION, MAX_IDEMPOTENCY_KEY_BYTES } from "../lib/core/idempotency-key.ts";
import { attributeOf, buildMessage, type CloudEventInit, dataOf } from "./cloudevents/cloud-event.ts";
import type { TypedEvent } from "./cloudevents/typed-event.ts";
import { warnOfBareId } from "./ingest/id-warning.ts";
import { activeTraceContext } from "./ingest/trace-context.ts";
import { queryText, type Statement, type Transaction } from "./outbox-transaction.ts";
import { type NewEntry, statementForOne } from "./outbox/statements.ts";
import { warnIfPoisoned, warnOfDroppedKeys } from "./outbox/warnings.ts";
import type { SchemaOptions } from "./schemas/schema.ts";

export { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../lib/core/outbox/install-sql.ts";
export { createInbox, type InboxOptions } from "./inbox/create-inbox.ts";
export { type Inbox, InboxError } from "./inbox/inbox.ts";
export { markAllHandled, markHandled } from "./inbox/mark-handled.ts";
export type { DrizzleTransaction, PgTransaction, Statement, Transaction } from "./outbox-transaction.ts";
export type { OutboxOptions } from "./outbox/checker.ts";
export { createOutbox, type Outbox } from "./outbox/create-outbox.ts";

/** An event to record. Unlike {@link CloudEventInit}, `id` and `time` are optional. */
export interface OutboxEvent extends Omit<CloudEventInit, "id" | "time"> {
  /** Defaults to a random UUID. An id deduplicates the event only together with a fixed `time`. */
  readonly id?: string | undefined;
  /** Defaults to the database's clock. It is kept to the microsecond. */
  readonly time?: Date | string | undefined;
}

/** The other optional attributes travel among the extensions. */
const OWN_ARGUMENTS = new Set(["time", "subject", "datacontenttype"]);

/**
 * Records an event in the transactional outbox as part of `tx`, and returns the event's name. Weir publishes the event
 * if and only if the transaction commits. The payload is kept byte for byte, and the active OpenTelemetry span becomes
 * the event's `traceparent`. With `schemas`, or with `Events`, which `weir types generate` writes, `type` and `data`
 * must match the declared event types.
 *
 * `tx` is a transaction of pg, Drizzle, Prisma, Kysely, Knex, TypeORM or postgres.js. Rejects with a TypeError if `tx`
 * is a connection pool, because the event would then commit independently of your transaction. It also rejects an
 * idempotency key that is empty or too long, and every value that `cloudEvent` rejects.
 *
 * This function only logs a warning for an unknown key, or for an invalid event that the relay will set aside as
 * poisoned. Prefer `createOutbox`, which rejects both.
 *
 * @example
 * ```ts
 * const name = await db.transaction(async (tx) => {
 *   await tx.insert(orders).values(order);
 *   return recordEvent(tx, { type: "com.acme.order.placed", source: "/shop", subject: order.id });
 * });
 * await weir.search.waitForEvent({ name, stage: Stage.STORED });
 * ```
 */
export function recordEvent<Events = unknown>(
  tx: Transaction,
  event: NoInfer<TypedEvent<Events, OutboxEvent>>,
  options?: SchemaOptions<Events>,
): Promise<string>;
/** Without `Events`, `type` and `data` are not checked. */
export function recordEvent(tx: Transaction, event: OutboxEvent): Promise<string>;
export async function recordEvent(
  tx: Transaction,
  event: OutboxEvent,
  options?: SchemaOptions,
): Promise<string> {
  return await queryText(tx, recordEventStatement(event, options), "recordEvent");
}

/**
 * Returns the statement that {@link recordEvent} runs, for use with any other driver. Its column `name` has the event's name.
 * Prefer `createOutbox` if it supports your library, because it checks the event as `publish` does.
 *
 * @example
 * ```ts
 * const { text, values } = recordEventStatement({ type: "com.acme.order.placed", source: "/shop" });
 * const [{ name }] = await tx.any(text, values);
 * ```
 */
export function recordEventStatement<Events = unknown>(
  event: NoInfer<TypedEvent<Events, OutboxEvent>>,
): Statement;
/** Throws a TypeError with the path of the invalid field if the data does not match its schema. */
export function recordEventStatement<Events>(
  event: NoInfer<TypedEvent<Events, OutboxEvent>>,
  options: SchemaOptions<Events> | undefined,
): Statement;
/** Without `Events`, `type` and `data` are not checked. */
export function recordEventStatement(event: OutboxEvent): Statement;
export function recordEventStatement(event: OutboxEvent, options?: SchemaOptions): Statement {
  const { type, source, id, time, subject } = event;
  for (const [name, value] of Object.entries({ type, source }))
    if (typeof value !== "string" || value === "") throw new TypeError(`${name} is required`);
  // The message validates the values and gives each its CloudEvents string form.
  const message = buildMessage({ ...event, id: id ?? "", time: time ?? new Date(0) }, options);
  // The outbox's functions check every other attribute.
  const key = attributeOf(message, IDEMPOTENCY_KEY_EXTENSION);
  if (key !== undefined && (key === "" || utf8Length(key) > MAX_IDEMPOTENCY_KEY_BYTES))
    throw new TypeError(`idempotencyKey must have 1 to ${MAX_IDEMPOTENCY_KEY_BYTES} bytes`);
  const names = Object.keys(message.attributes).filter((name) => !OWN_ARGUMENTS.has(name));
  const extensions = {
    ...(event.extensions?.["traceparent"] === undefined && activeTraceContext()),
    ...Object.fromEntries(names.map((name) => [name, attributeOf(message, name)])),
  };
  const entry: NewEntry = {
    type,
    source,
    id: id ?? null,
    subject: subject ?? null,
    datacontenttype: attributeOf(message, "datacontenttype") ?? null,
    time: time === undefined ? null : attributeOf(message, "time")!,
    extensions,
    data: dataOf(message) ?? null,
  };
  warnOfBareId(event, options);
  warnOfDroppedKeys(event, options);
  warnIfPoisoned(entry, options);
  return statementForOne(entry);
}
