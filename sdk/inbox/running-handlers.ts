import type { Transaction } from "../outbox-transaction.ts";
import { within } from "../waits.ts";
import { MARK_WAIT_MS } from "./statements.ts";

// Lets `markHandled` and `consume` see what the other has done.

export const SHARED_CONNECTION: string =
  "Concurrent handlers called markHandled on one connection, where each one's commit or rollback also applies to the others. " +
  "Give each handler its own connection from a pool, or set the concurrency to 1.";

/** An inbox row that a handler has inserted itself. */
export interface Mark {
  readonly tx: Transaction;
  /** The full id of the transaction or savepoint. */
  readonly markedIn: string;
}

/** One call of a handler of `consume` or `consumeBatch`. */
export interface RunningHandler {
  readonly events: readonly object[];
  /** The name of the option `inbox`, which has marked the events already. */
  readonly inboxName: string | undefined;
  /** The events that the handler has tried to mark. A duplicate has no marks. */
  readonly marks: Map<object, Mark[]>;
  /**
   * Set if it shares its connection. It is "first" if the others wait for it to end, "disturbed" if one has stopped waiting,
   * and "refused" if it is one of those others.
   */
  sharing?: "first" | "disturbed" | "refused";
  /** Whether it could not mark an event, because its transaction was read-only. */
  wasReadOnly?: boolean;
  /** Set if it is called only to lend a transaction to this function. `markHandled` then rejects, and marks nothing. */
  readonly borrow?: (tx: Transaction) => Promise<void>;
  ended?: Promise<unknown>;
}

/** The running handlers that have called `markHandled`, with the full id of their latest transaction. */
const transactions = new Map<RunningHandler, string>();
const handlerOfEvent = new WeakMap<object, RunningHandler>();

/** Runs a handler, and lets `markHandled` find it by its events meanwhile. */
export function trackHandler<T>(handler: RunningHandler, handle: () => Promise<T>): Promise<T> {
  for (const event of handler.events) handlerOfEvent.set(event, handler);
  return (handler.ended = handle().finally(() => {
    transactions.delete(handler);
    for (const event of handler.events) handlerOfEvent.delete(event);
  }));
}

/** The running handler that was given this event, if there is one. */
export function handlerOf(event: object | undefined): RunningHandler | undefined {
  return event && handlerOfEvent.get(event);
}

/** Rejects if another running handler has the same transaction, or was refused on this connection and will roll back. */
export async function refuseSharedConnection(handler: RunningHandler, transactionId: string): Promise<void> {
  // A handler that has ended would never be removed again.
  if (handlerOf(handler.events[0]) !== handler) return;
  const connection = transactionId.slice(transactionId.indexOf("/"));
  const others = [...transactions.set(handler, transactionId)]
    .filter(([other, id]) => (other.sharing === "refused" ? id.endsWith(connection) : id === transactionId))
    .flatMap(([other]) => (other === handler ? [] : [other]));
  if (others.length === 0 || handler.sharing === "first") return;
  handler.sharing ??= "refused";
  const first = others.find(({ sharing }) => sharing !== "refused");
  if (first) {
    first.sharing ??= "first";
    // The error leads to a ROLLBACK, after which each statement of the first handler would commit on its own.
    await within(MARK_WAIT_MS, Promise.allSettled([first.ended]));
    if (transactions.has(first)) first.sharing = "disturbed";
  }
  throw new TypeError(SHARED_CONNECTION);
}
