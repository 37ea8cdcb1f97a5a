import { formatEventName } from "../../lib/core/event-name.ts";
import type { CloudEvent } from "../../lib/core/event.ts";
import type { NewEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { queryText, type Statement, type Transaction } from "../outbox-transaction.ts";
import { createChecker, type OutboxOptions } from "./checker.ts";
import { type NewEntry, statementForAll, statementForOne } from "./statements.ts";

/**
 * A transactional outbox, which records events in the caller's transaction. Weir publishes the events if and only if
 * the transaction commits.
 */
export interface Outbox<Events = unknown, Tx = Transaction> {
  /**
   * Records an event, and returns its name. The event's time defaults to the database's clock. Rejects with a TypeError
   * if `tx` is a pool or a client that reports no open transaction, or if `publish` would reject the event.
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
      return await run(tx, statementForOne(toEntry(checker.check(event), event)));
    },
    async recordAll(tx, events) {
      const checked = checker.checkAll(events);
      const entries = checked.map((event, index) => toEntry(event, events[index]!));
      await run(tx, statementForAll(entries));
      return checked.map(({ source, id }) => formatEventName(source, id));
    },
  };
}

function run(tx: Transaction, statement: Statement): Promise<string> {
  // A recent pg knows this without a round trip, which every business transaction would otherwise pay for.
  if ((tx as { getTransactionStatus?(): unknown } | undefined)?.getTransactionStatus?.() === "I")
    throw new TypeError("The outbox needs a transaction. Run BEGIN on this client, and await it first.");
  return queryText(tx, statement, "The outbox");
}

function toEntry(checked: CloudEvent, given: NewEvent): NewEntry {
  const { type, source, id, subject = null, datacontenttype = null, dataschema } = checked;
  const time = given.time === undefined ? null : checked.time!.text;
  const extensions = { ...Object.fromEntries(checked.extensions), dataschema };
  return { type, source, id, subject, datacontenttype, time, extensions, data: checked.data?.bytes ?? null };
}
