import { type ReceivedEvent } from "../cloudevents/received-event.ts";
import { hasSqlState } from "../deliveries/describe-error.ts";
import { warnOnce } from "../logger.ts";
import { queryText, type Transaction } from "../outbox-transaction.ts";
import { identify } from "./marks.ts";
import { handlerOf, noteMark, sharesConnection } from "./running-handlers.ts";
import { COMMIT_DURABLY, FULL_TRANSACTION_ID, HAS_COMMITTED, markAllSql } from "./shared-sql.ts";
import { READ_ONLY } from "./statements.ts";

const NO_TRANSACTION = "no transaction";

/**
 * Marks the events only in the transaction $1. Outside a transaction, each statement has an id of its own.
 * The result is text, so that a driver's own type parsers cannot change its meaning.
 */
const MARK_ALL = `select case when ${FULL_TRANSACTION_ID} = $1::text
  then ${markAllSql("$2::text", "$3::text")}::text else '${NO_TRANSACTION}' end as positions,
  ${COMMIT_DURABLY} as synchronous_commit`;

const HAVE_COMMITTED = `select bool_and(${HAS_COMMITTED} is true)::text as committed
  from json_array_elements_text($1::text::json) as id`;

type Caller = "markHandled" | "markAllHandled";

/** The `tx` of each call in progress, by its transaction and connection. */
const marking = new Map<string, Transaction>();

/**
 * Records as part of `tx` that `consumer` has handled an event, and resolves with true if this is the first time. If
 * another transaction is handling the event, this function waits for that transaction to commit or roll back. Events
 * are remembered for 90 days. With `consume`, prefer `createInbox`, which runs the transaction for you. This function
 * also works in webhook handlers.
 *
 * `consumer` is an inbox name of your choice, such as "billing", and `tx` is a transaction as for `recordEvent`.
 * Rejects with a TypeError outside a transaction, for the result of a webhook template, and for a time that is not the
 * event's original RFC 3339 string. Warns once if it finds that concurrent handlers share a transaction.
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
  const query = (text: string, values: string[]): Promise<string> =>
    queryText(tx, { text, values }, caller).catch((error: unknown) => {
      if (handler && hasSqlState(error, READ_ONLY)) handler.wasReadOnly = true;
      throw error;
    });
  // A mark that committed on its own would make the retry of a failed handler skip its work. Only PostgreSQL can rule
  // that out: a driver that reports an open transaction may already have another handler's COMMIT in its queue.
  const connection = await query(`select ${FULL_TRANSACTION_ID} as id`, []);
  // The second condition finds handlers that `consume` does not run, such as those of webhooks.
  if ((handler && sharesConnection(handler, connection)) || (marking.get(connection) ?? tx) !== tx)
    warnOnce(
      handler?.options ?? {},
      "concurrent handlers called markHandled in one transaction, on a shared connection. One handler's commit or rollback " +
        "also applies to the others, which can lose their work. Use a pool, so that each handler has its own connection.",
    );
  marking.set(connection, tx);
  const values = [connection, consumer, JSON.stringify(identities)];
  const result = await query(MARK_ALL, values).finally(() => marking.delete(connection));
  if (result === NO_TRANSACTION)
    throw new TypeError(
      `${caller} needs a transaction, but none is open. Run BEGIN on a connection that only this handler uses, or pass the argument of your library's transaction callback.`,
    );

  const positions = new Set(JSON.parse(result) as number[]);
  const haveCommitted = new Map<readonly string[], string>();
  for (const [index, event] of events.entries()) {
    const key = JSON.stringify([consumer, identities[index]]);
    const earlier = noteMark(event, { key, transactionId: connection, isNew: positions.has(index) });
    if (earlier === undefined) continue;
    if (!haveCommitted.has(earlier))
      haveCommitted.set(earlier, await query(HAVE_COMMITTED, [JSON.stringify(earlier)]));
    if (haveCommitted.get(earlier) === "true") handlerOf(event)?.skipped.add(event);
  }
  return events.filter((_, index) => positions.has(index));
}
