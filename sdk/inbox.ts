import { parseTimestamp, timestampFrom } from "../lib/core/encoding/timestamp.ts";
import { checkReceived, type ReceivedEvent } from "./cloudevents/received-event.ts";
import { joinTransaction } from "./deliveries/running-handlers.ts";
import { queryText, type Transaction } from "./outbox-transaction.ts";

/** The process id tells apart the transactions of different servers. */
const TRANSACTION_ID = "txid_current()::text || '/' || pg_backend_pid()::text";
const NO_TRANSACTION = "no transaction";

/**
 * Marks the event only in the transaction $1. Outside a transaction, each statement has an id of its own.
 * The result is text, so that a driver's own type parsers cannot change its meaning.
 */
const MARK = `select case when ${TRANSACTION_ID} = $1::text
  then weir.mark_handled($2::text, $3::text, $4::text, $5::text::timestamptz)::text
  else '${NO_TRANSACTION}' end as first`;

/** The `tx` of each call in progress, by the id of its transaction. */
const marking = new Map<string, Transaction>();
let hasWarned = false;

/**
 * Records as part of `tx` that `consumer` has handled an event, and resolves with true if this is the first time. If
 * another transaction is handling the event, it waits for that one's outcome. Events are remembered for 90 days.
 *
 * `consumer` is any name, such as "billing", and `tx` is a transaction as for `recordEvent`. Rejects with a TypeError
 * outside a transaction, for the result of a webhook template, and for a time that is not the event's text.
 * Warns once if it finds that concurrent handlers share a transaction.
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
  if (typeof consumer !== "string" || consumer === "")
    throw new TypeError(
      'markHandled needs the name of the consumer, as in markHandled(tx, "billing", event).',
    );
  checkReceived("markHandled", event);
  const time = event.time === undefined ? null : inUtc(event.time);
  // A mark that committed on its own would make the retry of a failed handler skip its work. Only PostgreSQL can rule
  // that out: a driver that reports an open transaction may already have another handler's COMMIT in its queue.
  const id = await queryText(tx, { text: `select ${TRANSACTION_ID} as id`, values: [] }, "markHandled");
  // The second condition finds handlers that `consume` does not run, such as those of webhooks.
  if (joinTransaction(event, id) || (marking.has(id) && marking.get(id) !== tx)) warnOfSharing();
  marking.set(id, tx);
  const values = [id, consumer, event.source, event.id, time];
  const result = await queryText(tx, { text: MARK, values }, "markHandled").finally(() => marking.delete(id));
  if (result === NO_TRANSACTION)
    throw new TypeError(
      "markHandled needs a transaction, but none is open. Run BEGIN on a connection that only this handler uses, or pass the argument of your library's transaction callback.",
    );
  return result === "true";
}

function warnOfSharing(): void {
  if (hasWarned) return;
  hasWarned = true;
  // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
  console.warn(
    "Weir: concurrent handlers called markHandled in one transaction, on a shared connection. One handler's commit or rollback " +
      "also applies to the others, which can lose their work. Use a pool, so that each handler has its own connection.",
  );
}

/** RFC 3339 allows larger offsets than PostgreSQL. */
function inUtc(time: string): string {
  const parsed = typeof time === "string" ? parseTimestamp(time) : undefined;
  if (parsed === undefined)
    throw new TypeError(
      "markHandled needs the event's time as the RFC 3339 text that Weir sent. Do not convert it to a Date, which loses its microseconds.",
    );
  return timestampFrom(parsed.seconds, parsed.nanos).text;
}
