import { formatEventName } from "../../lib/core/event-name.ts";
import type { CloudEvent } from "../../lib/core/event.ts";
import type { CloudEventInit } from "../cloudevents/cloud-event.ts";
import type { NewEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { queryInTransaction, type Statement, type Transaction } from "../outbox-transaction.ts";
import { createChecker, type OutboxOptions } from "./checker.ts";
import { type NewEntry, statementForAll, statementForOne } from "./statements.ts";

/** An event to record. */
export type OutboxEvent = NewEvent<CloudEventInit["data"]>;

/**
 * A transactional outbox, which records events in the caller's transaction. Weir publishes the events if and only if
 * the transaction commits.
 */
export interface Outbox<Events = unknown, Tx = Transaction> {
  /**
   * Records an event, and returns its name. The event's time defaults to the database's clock. Rejects with a TypeError
   * if `tx` is a pool or has no open transaction, or if `publish` would reject the event.
   */
  record(tx: Tx, event: TypedEvent<Events, NewEvent>): Promise<string>;
  /**
   * Records up to 64 MiB of events with one statement and in their order, and returns their names. If any event is
   * invalid, no event is recorded, and the TypeError gives the index of the invalid event.
   */
  recordAll(tx: Tx, events: readonly TypedEvent<Events, NewEvent>[]): Promise<string[]>;
}

/**
 * Creates an outbox that checks each event as `publish` does, so that a mistake is found before the commit. It holds no
 * connection. The active OpenTelemetry span becomes each event's `traceparent`.
 *
 * @example
 * ```ts
 * const outbox = createOutbox({ schemas });
 * await db.transaction(async (tx) => {
 *   await tx.insert(orders).values(order);
 *   await outbox.record(tx, { type: "com.acme.order.placed", source: "/shop", data: order });
 * });
 * ```
 */
export function createOutbox<Events = unknown>(options?: OutboxOptions<Events>): Outbox<Events>;
export function createOutbox(options: OutboxOptions = {}): Outbox {
  const checker = createChecker(options);
  return {
    async record(tx, event) {
      return await queryInTransaction(tx, statementForOne(toEntry(checker.check(event), event)));
    },
    async recordAll(tx, events) {
      const checked = checker.checkAll(events);
      const entries = checked.map((event, index) => toEntry(event, events[index]!));
      await queryInTransaction(tx, statementForAll(entries));
      return checked.map(({ source, id }) => formatEventName(source, id));
    },
  };
}

/**
 * Returns the statement that records an event, for a library that `createOutbox` does not support. Run it in your
 * transaction. Its column `name` has the event's name. Throws a TypeError if `publish` would reject the event.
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
/** Takes the options of `createOutbox`. */
export function recordEventStatement<Events>(
  event: NoInfer<TypedEvent<Events, OutboxEvent>>,
  options: OutboxOptions<Events> | undefined,
): Statement;
/** Without `Events`, `type` and `data` are not checked. */
export function recordEventStatement(event: OutboxEvent): Statement;
export function recordEventStatement(event: OutboxEvent, options?: OutboxOptions): Statement {
  // `events.map(recordEventStatement)` passes an index.
  const checked = createChecker(typeof options === "object" ? options : {}).check(event);
  // The database chooses the id, so that each run of the statement records an event of its own.
  return statementForOne({ ...toEntry(checked, event), id: event.id ?? null });
}

function toEntry(checked: CloudEvent, given: NewEvent): NewEntry {
  const { type, source, id, subject = null, datacontenttype = null, dataschema } = checked;
  const time = given.time === undefined ? null : checked.time!.text;
  const extensions = { ...Object.fromEntries(checked.extensions), dataschema };
  return { type, source, id, subject, datacontenttype, time, extensions, data: checked.data?.bytes ?? null };
}
