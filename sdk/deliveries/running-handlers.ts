import { isDeliveryOutcome } from "./errors.ts";

interface RunningHandler {
  /** The transaction that last marked one of its events as handled. */
  transactionId?: string;
}

const running = new Set<RunningHandler>();
const handlerOfEvent = new Map<object, RunningHandler>();
let hasWarned = false;

/** Runs the handler of some events, and lets the inbox see that it is running. */
export async function trackHandler(events: readonly object[], handle: () => unknown): Promise<unknown> {
  const handler: RunningHandler = {};
  // The handler may change its array.
  const tracked = [...events];
  running.add(handler);
  for (const event of tracked) handlerOfEvent.set(event, handler);
  try {
    // This also starts a lazy result, such as a query builder, which only runs when it is awaited.
    const returned = await handle();
    if (handler.transactionId !== undefined && isDeliveryOutcome(returned)) warnOfCommittedMark(returned);
    return returned;
  } finally {
    running.delete(handler);
    for (const event of tracked) handlerOfEvent.delete(event);
  }
}

/** Notes the transaction of an event's handler, and returns whether another running handler has the same one. */
export function joinTransaction(event: object, transactionId: string): boolean {
  const handler = handlerOfEvent.get(event);
  if (handler === undefined) return false;
  handler.transactionId = transactionId;
  return [...running].some((other) => other !== handler && other.transactionId === transactionId);
}

/** A library commits when its transaction's callback returns, and by then the SDK can no longer take the mark back. */
function warnOfCommittedMark({ name }: Error): void {
  if (hasWarned) return;
  hasWarned = true;
  // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
  console.warn(
    `Weir: a handler returned ${name} after it called markHandled. If its transaction has committed, the next attempt will skip ` +
      "the work. Throw it instead, so that the transaction rolls back.",
  );
}
