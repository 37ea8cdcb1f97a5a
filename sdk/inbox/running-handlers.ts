import { type LoggerOptions, warnOnce } from "../logger.ts";

// Lets `markHandled` and `consume` see what the other has done. A handler with a transaction of its own can commit its marks
// and still not do the work: libraries commit when their callback returns, even if it returns a postponement. The next attempt
// would then skip the event. So the process remembers such marks, and rejects the delivery if it finds that they have committed.

/** Twice the largest batch. */
const MAX_DOUBTFUL_MARKS = 20_000;

/** An attempt to mark an event. */
export interface Mark {
  /** Identifies the consumer and the event. */
  readonly key: string;
  readonly transactionId: string;
  readonly isNew: boolean;
}

/** One call of a handler of `consume` or `consumeBatch`. */
export interface RunningHandler {
  readonly events: readonly object[];
  readonly options: LoggerOptions;
  /** The name of the option `inbox`, which has marked the events already. */
  readonly inboxName: string | undefined;
  /** The marks that the handler has made itself, by event. */
  readonly marks: Map<object, Mark[]>;
  /** The events that it was told to skip, although an earlier call had not finished their work. */
  readonly skipped: Set<object>;
  /** The transaction and the connection with which it last marked an event. */
  connection?: string;
  /** Whether it could not mark an event, because its transaction was read-only. */
  wasReadOnly?: boolean;
}

/** The running handlers that have marked an event. */
const marking = new Set<RunningHandler>();
const handlerOfEvent = new WeakMap<object, RunningHandler>();
/** By a mark's key, the transactions that must all have committed for its work to have been skipped. */
const doubtful = new Map<string, readonly string[]>();

/** Runs a handler, and lets `markHandled` find it by its events meanwhile. */
export async function trackHandler<T>(handler: RunningHandler, handle: () => Promise<T>): Promise<T> {
  for (const event of handler.events) handlerOfEvent.set(event, handler);
  try {
    return await handle();
  } finally {
    marking.delete(handler);
    for (const event of handler.events) handlerOfEvent.delete(event);
  }
}

/** The running handler that was given this event, if there is one. */
export function handlerOf(event: object | undefined): RunningHandler | undefined {
  return event && handlerOfEvent.get(event);
}

/** Notes a handler's connection, and returns whether another running handler has the same one. */
export function sharesConnection(handler: RunningHandler, connection: string): boolean {
  handler.connection = connection;
  return [...marking.add(handler)].some((other) => other !== handler && other.connection === connection);
}

/** Notes a mark. If an earlier call may have left the event's work undone, it returns the transactions that decide that. */
export function noteMark(event: object, mark: Mark): readonly string[] | undefined {
  const handler = handlerOf(event);
  handler?.marks.set(event, [...(handler.marks.get(event) ?? []), mark]);
  if (mark.isNew) doubtful.delete(mark.key);
  return handler && doubtful.get(mark.key);
}

/** Remembers the new marks of events that a handler has failed by name, or that wait behind those in the same transaction. */
export function doubtFailed(
  { marks }: RunningHandler,
  failed: readonly object[],
  waiting: readonly object[],
): void {
  const marksOf = (events: readonly object[]): Mark[] => events.flatMap((event) => marks.get(event) ?? []);
  const transactions = new Set(marksOf(failed).map(({ transactionId }) => transactionId));
  for (const mark of marksOf([...failed, ...waiting]))
    if (transactions.has(mark.transactionId)) doubt(mark, [mark.transactionId]);
}

/** Remembers the new marks of a handler that has returned a failure, unless that may belong to an event that it did not mark. */
export function doubtReturned({ events, marks, options }: RunningHandler, wasThrown: boolean): void {
  if (marks.size < events.length) return;
  const all = [...marks.values()].flat().filter(({ isNew }) => isNew);
  const transactions = [...new Set(all.map(({ transactionId }) => transactionId))];
  // An error that is thrown in an event's own transaction rolls that back. So this one came after the commit.
  if (all.length === 0 || (wasThrown && (transactions.length > 1 || events.length === 1))) return;
  for (const mark of all) doubt(mark, transactions);
  warnOnce(
    options,
    "a handler returned an error or a postponement after it called markHandled. If its transaction has committed, the next " +
      "attempt will skip the work. Throw instead, so that the transaction rolls back, or use the option inbox.",
  );
}

function doubt({ key, isNew }: Mark, transactions: readonly string[]): void {
  if (isNew) doubtful.set(key, transactions);
  if (doubtful.size > MAX_DOUBTFUL_MARKS) doubtful.delete(doubtful.keys().next().value!);
}
