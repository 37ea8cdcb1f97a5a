import { parseTimestamp, timestampFrom } from "../core/encoding/timestamp.ts";
import { checkReceived, type ReceivedEvent } from "./cloudevents/received-event.ts";
import { queryText, type Transaction } from "./outbox-transaction.ts";

/** The result is text too, so that a driver's own type parsers cannot change its meaning. */
const TEXT = "select weir.mark_handled($1::text, $2::text, $3::text, $4::text::timestamptz)::text as first";

/**
 * Records as part of `tx` that `consumer` has handled an event, and resolves with true if this is the first time. If
 * another transaction is handling the event, it waits for that one's outcome. Events are remembered for 90 days.
 *
 * `consumer` is any name, such as "billing", and `tx` is a transaction as for `recordEvent`. Rejects with a TypeError
 * for a pool, for the result of a webhook template, and for a time that is not the event's text.
 *
 * @example
 * ```ts
 * await db.transaction(async (tx) => {
 *   if (!(await markHandled(tx, "billing", event))) return;
 *   await tx.insert(invoices).values(invoice);
 *   await recordEvent(tx, { type: "com.acme.invoice.created", source: "/billing", causedBy: event });
 * });
 * ```
 */
export async function markHandled(tx: Transaction, consumer: string, event: ReceivedEvent): Promise<boolean> {
  if (typeof consumer !== "string" || consumer === "")
    throw new TypeError(
      'markHandled needs the name of the consumer, as in markHandled(tx, "billing", event).',
    );
  checkReceived("markHandled", event);
  // A mark that committed on its own would make the retry of a failed handler skip its work. Only a recent pg can tell.
  if ((tx as { getTransactionStatus?(): unknown }).getTransactionStatus?.() === "I")
    throw new TypeError("markHandled needs a transaction. Run BEGIN on this client, and await it first.");
  const values = [consumer, event.source, event.id, event.time === undefined ? null : inUtc(event.time)];
  return (await queryText(tx, { text: TEXT, values }, "markHandled")) === "true";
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
