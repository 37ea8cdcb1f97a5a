import { isDeliveryOutcome } from "./errors.ts";

/** The events whose handlers are running, each with the id of the transaction that last marked it as handled. */
const running = new Map<object, string | undefined>();
let hasWarned = false;

/** Runs an event's handler, and lets the inbox see that it is running. */
export async function trackHandler(event: object, handle: () => unknown): Promise<unknown> {
  running.set(event, undefined);
  try {
    // This also starts a lazy result, such as a query builder, which only runs when it is awaited.
    const returned = await handle();
    if (running.get(event) !== undefined && isDeliveryOutcome(returned)) warnOfCommittedMark(returned);
    return returned;
  } finally {
    running.delete(event);
  }
}

/** Notes the transaction of an event's handler, and returns whether another running handler has the same one. */
export function joinTransaction(event: object, transactionId: string): boolean {
  if (!running.has(event)) return false;
  running.set(event, transactionId);
  return [...running].some(([other, id]) => other !== event && id === transactionId);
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
