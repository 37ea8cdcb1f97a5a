/** Unwraps an error down to its innermost cause. */
export function rootCause(error: unknown): unknown {
  let cause = error;
  while (cause instanceof Error && cause.cause instanceof Error) cause = cause.cause;
  return cause;
}

/**
 * Formats an error as one line for logs, health reports and results. The text does not depend on the order in which
 * brokers were tried.
 */
export function errorText(error: unknown): string {
  // Retries repeat the same messages.
  return [...new Set(messagesOf(error))].join(": ");
}

function messagesOf(error: unknown): readonly string[] {
  const cause = rootCause(error);
  if (!(cause instanceof Error)) return [String(cause)];
  const parts = "errors" in cause && Array.isArray(cause.errors) ? cause.errors.map(messagesOf) : [];
  const inOrder = parts.toSorted((a, b) => a.join().localeCompare(b.join()));
  return [cause.message.replace(/\.$/, ""), ...inOrder.flat()];
}
