/** The events whose handlers are running, each with the id of the transaction that last marked it as handled. */
const running = new Map<object, string | undefined>();

/** Runs an event's handler, and lets the inbox see that it is running. */
export async function trackHandler(event: object, handle: () => unknown): Promise<unknown> {
  running.set(event, undefined);
  try {
    // This also starts a lazy result, such as a query builder, which only runs when it is awaited.
    return await handle();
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
