/** A request to the log failed. The message names the request, the log's address and the cause. */
export class EventLogError extends Error {
  override readonly name: string = "EventLogError";
}

/** The log does not allow a request, so repeating it will not help until someone grants the right. */
export class RequestRefusedError extends EventLogError {}

/** A topic differs from the configuration in a way that cannot be repaired, so the process must not start. */
export class TopicMismatchError extends EventLogError {}

/** The log responds, but lacks topics that Weir may not create. Someone else may still create them. */
export class TopicsMissingError extends EventLogError {}

/** Unwraps an error down to its innermost cause. */
export function rootCause(error: unknown): unknown {
  let cause = error;
  while (cause instanceof Error && cause.cause instanceof Error) cause = cause.cause;
  return cause;
}

/**
 * Formats an error as one line for logs, health reports and results. The text does not depend on the order in which
 * addresses were tried.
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
  // The Kafka libraries' own message is the generic text of the error code.
  const reason = "serverErrorMessage" in cause ? cause.serverErrorMessage : undefined;
  const own = typeof reason === "string" && reason !== "" ? [cause.message, reason] : [cause.message];
  return [...own.map((message) => message.trimEnd().replace(/\.$/, "")), ...inOrder.flat()];
}
