import { type ReceivedEvent } from "../cloudevents/received-event.ts";
import { hasSqlState } from "../deliveries/describe-error.ts";
import { queryText, type Transaction } from "../outbox-transaction.ts";
import { identify } from "./marks.ts";
import { keepForLater } from "./query-after-end.ts";
import { handlerOf, refuseSharedConnection } from "./running-handlers.ts";
import { COMMIT_DURABLY, FULL_TRANSACTION_ID, MARKED_IN, markAllSql } from "./shared-sql.ts";
import { READ_ONLY } from "./statements.ts";

const NO_TRANSACTION = "no transaction";

/**
 * Marks the events only in the transaction $1. Outside a transaction, each statement has an id of its own.
 * The result is text, so that a driver's own type parsers cannot change its meaning.
 */
const MARK_ALL = `select case when ${FULL_TRANSACTION_ID} = $1::text
  then json_build_array(${markAllSql("$2::text", "$3::text")}, ${MARKED_IN})::text else '${NO_TRANSACTION}' end as marked,
  ${COMMIT_DURABLY} as synchronous_commit`;

type Caller = "markHandled" | "markAllHandled";

/**
 * Records as part of `tx` that `consumer` has handled an event, and resolves with true if this is the first time. If
 * another transaction is handling the event, this function waits for that transaction to commit or roll back. Events
 * are remembered for 90 days. With `consume`, prefer `createInbox`, which runs the transaction for you. This function
 * also works in webhook handlers.
 *
 * `consumer` is an inbox name of your choice, such as "billing", and `tx` is a transaction as for `outbox.record`.
 * Rejects with a TypeError outside a transaction, if a consumer's concurrent handlers share a connection, for a webhook
 * in the format "binary" or "template", and for a time that is not the event's original RFC 3339 string.
 *
 * @example
 * ```ts
 * await db.transaction(async (tx) => {
 *   if (!(await markHandled(tx, "billing", event))) return;
 *   await tx.insert(invoices).values(invoice);
 *   await outbox.record(tx, { type: "com.acme.invoice.created", source: "/billing", causedBy: event });
 * });
 * ```
 */
export async function markHandled(tx: Transaction, consumer: string, event: ReceivedEvent): Promise<boolean> {
  checkConsumer("markHandled", consumer);
  return (await mark("markHandled", tx, consumer, [event])).length > 0;
}

/**
 * Like {@link markHandled}, but it marks many events in one statement, and resolves with the events that have not been
 * handled before, in their original order. An event that is listed twice is returned once. Transactions with
 * overlapping batches wait for each other without a deadlock, provided that each transaction calls this function once,
 * before its other work. With `consumeBatch`, prefer `createInbox`, which runs the transaction for you.
 *
 * @example
 * ```ts
 * await db.transaction(async (tx) => {
 *   const unhandled = await markAllHandled(tx, "warehouse", events);
 *   if (unhandled.length > 0) await tx.insert(sales).values(unhandled.map(toRow));
 * });
 * ```
 */
export async function markAllHandled<Event extends ReceivedEvent>(
  tx: Transaction,
  consumer: string,
  events: readonly Event[],
): Promise<Event[]> {
  checkConsumer("markAllHandled", consumer);
  if (!Array.isArray(events))
    throw new TypeError("markAllHandled needs an array of events. For one event, use markHandled.");
  return await mark("markAllHandled", tx, consumer, [...(events as Event[])]);
}

function checkConsumer(caller: Caller, consumer: string): void {
  if (typeof consumer !== "string" || consumer === "")
    throw new TypeError(
      `${caller} needs the name of the consumer, such as "billing", as its second argument.`,
    );
}

/** Marks events, and returns those that are new. */
async function mark<Event extends ReceivedEvent>(
  caller: Caller,
  tx: Transaction,
  consumer: string,
  events: readonly Event[],
): Promise<Event[]> {
  const identities = events.map((event) => identify(caller, event));
  const handler = handlerOf(events[0]);
  if (handler?.inboxName === consumer)
    throw new TypeError(
      `The option inbox has already marked this event, so ${caller} would take it for a repeat. Remove the call of ${caller}.`,
    );
  if (handler?.borrow) {
    await handler.borrow(tx);
    throw new Error(
      `The handler has reported a failure after ${caller}, and was called again only to check that its mark was rolled back.`,
    );
  }
  const query = (text: string, values: string[]): Promise<string> =>
    queryText(tx, { text, values }, caller).catch((error: unknown) => {
      if (handler && hasSqlState(error, READ_ONLY)) handler.wasReadOnly = true;
      throw error;
    });
  // A mark that committed on its own would make the retry of a failed handler skip its work. Only PostgreSQL can rule
  // that out: a driver that reports an open transaction may already have another handler's COMMIT in its queue.
  const transactionId = await query(`select ${FULL_TRANSACTION_ID} as id`, []);
  if (handler) await refuseSharedConnection(handler, transactionId);
  const result = await query(MARK_ALL, [transactionId, consumer, JSON.stringify(identities)]);
  if (result === NO_TRANSACTION)
    throw new TypeError(
      `${caller} needs a transaction, but none is open. Run BEGIN on a connection that only this handler uses, or pass the argument of your library's transaction callback.`,
    );

  const [positions, markedIn] = JSON.parse(result) as [number[], string];
  const inserted = new Set(positions);
  const made = { tx: handler ? await keepForLater(tx) : tx, markedIn };
  for (const [index, event] of events.entries()) {
    const marks = handlerOf(event)?.marks;
    marks?.set(event, [...(marks.get(event) ?? []), ...(inserted.has(index) ? [made] : [])]);
  }
  return events.filter((_, index) => inserted.has(index));
}
