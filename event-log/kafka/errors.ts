import { EventLogError } from "../errors.ts";

/** A request to Kafka failed. */
export class KafkaError extends EventLogError {
  override readonly name = "KafkaError";
}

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
  // The libraries' own message is the generic text of the error code.
  const reason = "serverErrorMessage" in cause ? cause.serverErrorMessage : undefined;
  const own = typeof reason === "string" && reason !== "" ? [cause.message, reason] : [cause.message];
  return [...own.map((message) => message.trimEnd().replace(/\.$/, "")), ...inOrder.flat()];
}

/** The error codes of a request that is not allowed (Kafka protocol guide, Error codes). */
const REFUSALS: ReadonlySet<unknown> = new Set([
  29, // TOPIC_AUTHORIZATION_FAILED
  30, // GROUP_AUTHORIZATION_FAILED
  31, // CLUSTER_AUTHORIZATION_FAILED
  40, // INVALID_CONFIG
  42, // INVALID_REQUEST
  44, // POLICY_VIOLATION
]);

/** Whether the brokers refused a request because of an ACL or a policy, so that repeating it will not help. */
export function isRefusal(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  // platformatic calls the error code `apiCode`, and kafkajs `code`.
  const { apiCode, code, errors } = error as { apiCode?: unknown; code?: unknown; errors?: unknown };
  return (
    REFUSALS.has(apiCode ?? code) ||
    isRefusal(error.cause) ||
    (Array.isArray(errors) && errors.some(isRefusal))
  );
}
