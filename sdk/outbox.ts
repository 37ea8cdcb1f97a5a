import { base64Encode } from "@bufbuild/protobuf/wire";
import { context, isSpanContextValid, trace } from "@opentelemetry/api";
import { attributeOf, cloudEvent, type CloudEventInit, dataOf } from "./cloudevents/cloud-event.ts";

export { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../core/outbox/install-sql.ts";

/** An event to record. Unlike {@link CloudEventInit}, `id` and `time` are optional. */
export interface OutboxEvent extends Omit<CloudEventInit, "id" | "time"> {
  /** Defaults to a random UUID. */
  readonly id?: string | undefined;
  /** Defaults to the database's clock. It is kept to the microsecond. */
  readonly time?: Date | string | undefined;
}

/** A statement with numbered placeholders ($1, $2, …). It returns one row, with the event's name in the column `name`. */
export interface Statement {
  readonly text: string;
  readonly values: (string | null)[];
}

/** A `pg` client on which a transaction has begun. */
export interface PgTransaction {
  query(text: string, values: unknown[]): Promise<unknown>;
}

/** The argument of Drizzle's `db.transaction()`, with any PostgreSQL driver. */
export interface DrizzleTransaction {
  execute(query: never): PromiseLike<unknown>;
  rollback(): never;
}

/** Every value is sent as text, so that no driver re-encodes it. */
const TEXT =
  "select weir.record_event_bytes($1::text, $2::text, decode($3::text, 'base64'), $4::text, $5::text, $6::text, " +
  "$7::text::jsonb, $8::text::timestamptz) as name";

/**
 * Records an event in the outbox as part of `tx`, and returns the event's name. Weir publishes it if and only if the
 * transaction commits. The payload is kept byte for byte, and the active OpenTelemetry span becomes the event's
 * `traceparent`.
 *
 * Rejects with a TypeError if `tx` is a pool or a Drizzle database, whose statement would commit on its own, and for
 * the values that `cloudEvent` rejects.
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
export async function recordEvent(
  tx: PgTransaction | DrizzleTransaction,
  event: OutboxEvent,
): Promise<string> {
  const { text, values } = recordEventStatement(event);
  const isDrizzle = "execute" in tx;
  if (isDrizzle ? !("rollback" in tx) : "idleCount" in tx) {
    throw new TypeError(
      "recordEvent needs a transaction, not a pool: pass the client on which you ran BEGIN, or the argument of Drizzle's db.transaction()",
    );
  }
  const result = await (isDrizzle ? executeInDrizzle(tx, { text, values }) : tx.query(text, values));
  // Some of Drizzle's drivers return the rows themselves.
  const rows = (Array.isArray(result) ? result : (result as { rows: unknown }).rows) as { name: string }[];
  return rows[0]!.name;
}

/**
 * Returns the statement that {@link recordEvent} runs, for use with any other driver.
 *
 * @example
 * ```ts
 * const { text, values } = recordEventStatement({ type: "com.acme.order.placed", source: "/shop" });
 * const [{ name }] = await sql.unsafe(text, values);
 * ```
 */
export function recordEventStatement(event: OutboxEvent): Statement {
  const { type, source, id, time, subject, datacontenttype } = event;
  for (const [name, value] of Object.entries({ type, source }))
    if (typeof value !== "string" || value === "") throw new TypeError(`${name} is required`);
  // The message validates the values and gives each its CloudEvents string form.
  const message = cloudEvent({ ...event, id: id ?? "", time: time ?? new Date(0) });
  const names = [...Object.keys(event.extensions ?? {}), "dataschema"];
  const extensions = {
    ...(event.extensions?.["traceparent"] === undefined && activeTraceContext()),
    ...Object.fromEntries(names.map((name) => [name, attributeOf(message, name)])),
  };
  const data = dataOf(message);
  const occurredAt = time === undefined ? undefined : attributeOf(message, "time");
  const values = [
    type,
    source,
    data && base64Encode(data),
    datacontenttype,
    subject,
    id,
    JSON.stringify(extensions),
    occurredAt,
  ];
  return { text: TEXT, values: values.map((value) => value ?? null) };
}

/** The attributes of the CloudEvents distributed tracing extension for the active span, if there is one. */
function activeTraceContext(): { traceparent: string; tracestate: string | undefined } | undefined {
  const span = trace.getSpanContext(context.active());
  if (span === undefined || !isSpanContextValid(span)) return undefined;
  const flags = span.traceFlags.toString(16).padStart(2, "0");
  return {
    traceparent: `00-${span.traceId}-${span.spanId}-${flags}`,
    tracestate: span.traceState?.serialize() || undefined,
  };
}

async function executeInDrizzle(tx: DrizzleTransaction, { text, values }: Statement): Promise<unknown> {
  // Imported here, so that only callers who use Drizzle need it installed.
  const { sql } = await import("drizzle-orm");
  const chunks = text
    .split(/\$\d+/)
    .flatMap((part, index) =>
      index < values.length ? [sql.raw(part), sql.param(values[index])] : [sql.raw(part)],
    );
  return await tx.execute(sql.join(chunks) as never);
}
