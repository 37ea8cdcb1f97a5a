import { parseTimestamp, timestampFrom } from "../lib/core/encoding/timestamp.ts";
import { checkReceived, type ReceivedEvent } from "./cloudevents/received-event.ts";
import { joinTransaction } from "./deliveries/running-handlers.ts";
import { queryText, type Statement, type Transaction } from "./outbox-transaction.ts";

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

/**
 * Like MARK, but it returns the positions of the new events, from 0, as a JSON array. PostgreSQL calls a volatile function of
 * the select list in the order of `order by`. So all batches take their locks in the same order, and cannot deadlock.
 * sdk/python/src/weir/_inbox.py must sort in the same way.
 */
const MARK_ALL = `select case when ${TRANSACTION_ID} = $1::text then (
  select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]')::text from (
    select ordinality, weir.mark_handled($2::text, source, id, time) as is_new
    from rows from (json_to_recordset($3::text::json) as (source text, id text, time timestamptz)) with ordinality
    order by source collate "C", id collate "C", time, ordinality
  ) as marked
) else '${NO_TRANSACTION}' end as positions`;

type Caller = "markHandled" | "markAllHandled";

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
  checkConsumer("markHandled", consumer);
  const { source, id, time } = identify("markHandled", event);
  return (
    (await mark("markHandled", tx, event, { text: MARK, values: [consumer, source, id, time] })) === "true"
  );
}

/**
 * Like {@link markHandled}, but it marks many events in one statement, and resolves with those that are new, in their order.
 * An event that is listed twice is returned once. Transactions with overlapping batches wait for each other without a
 * deadlock, if each makes one such call, before its other work.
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
  const batch: Event[] = [...events];
  const values = [consumer, JSON.stringify(batch.map((event) => identify("markAllHandled", event)))];
  const positions = await mark("markAllHandled", tx, batch[0], { text: MARK_ALL, values });
  return (JSON.parse(positions) as number[]).map((position) => batch[position]!);
}

function checkConsumer(caller: Caller, consumer: string): void {
  if (typeof consumer !== "string" || consumer === "")
    throw new TypeError(
      `${caller} needs the name of the consumer, such as "billing", as its second argument.`,
    );
}

function identify(caller: Caller, event: ReceivedEvent): { source: string; id: string; time: string | null } {
  checkReceived(caller, event);
  return {
    source: event.source,
    id: event.id,
    time: event.time === undefined ? null : inUtc(caller, event.time),
  };
}

/** Runs a statement with the id of the transaction before its other values. `event` shows which handler is calling. */
async function mark(
  caller: Caller,
  tx: Transaction,
  event: ReceivedEvent | undefined,
  { text, values }: Statement,
): Promise<string> {
  // A mark that committed on its own would make the retry of a failed handler skip its work. Only PostgreSQL can rule
  // that out: a driver that reports an open transaction may already have another handler's COMMIT in its queue.
  const id = await queryText(tx, { text: `select ${TRANSACTION_ID} as id`, values: [] }, caller);
  // The second condition finds handlers that `consume` does not run, such as those of webhooks.
  if ((event && joinTransaction(event, id)) || (marking.has(id) && marking.get(id) !== tx)) warnOfSharing();
  marking.set(id, tx);
  const result = await queryText(tx, { text, values: [id, ...values] }, caller).finally(() =>
    marking.delete(id),
  );
  if (result === NO_TRANSACTION)
    throw new TypeError(
      `${caller} needs a transaction, but none is open. Run BEGIN on a connection that only this handler uses, or pass the argument of your library's transaction callback.`,
    );
  return result;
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
function inUtc(caller: Caller, time: string): string {
  const parsed = typeof time === "string" ? parseTimestamp(time) : undefined;
  if (parsed === undefined)
    throw new TypeError(
      `${caller} needs the event's time as the RFC 3339 text that Weir sent. Do not convert it to a Date, which loses its microseconds.`,
    );
  return timestampFrom(parsed.seconds, parsed.nanos).text;
}
