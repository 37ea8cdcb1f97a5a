import { publicTextOf } from "#core/public-text.ts";

/** A request to the log failed. The message names the request, the log's address and the cause. */
export class EventLogError extends Error {
  override readonly name: string = "EventLogError";
}

/** The log does not allow a request, so repeating it will not help until someone grants the right. */
export class RequestRefusedError extends EventLogError {}

/** The brokers returned no records, because reading them would exceed this client's quota. */
export class ThrottledError extends EventLogError {
  constructor(throttleMs: number) {
    super(`the brokers throttle this client for ${throttleMs} ms, because the read would exceed its quota`);
  }
}

/** For `catch`: turns a throttled read into undefined, and throws any other error again. */
export function ignoreThrottling(error: unknown): undefined {
  if (!(rootCause(error) instanceof ThrottledError)) throw error;
}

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
 * Formats an error as one line for logs and operators. The text does not depend on the order in which
 * addresses were tried.
 */
export function errorText(
  error: unknown,
  textOf: (error: Error) => string = ({ message }) => message,
): string {
  // Retries repeat the same messages.
  return [...new Set(messagesOf(error, textOf))].join(": ");
}

/** Like {@link errorText}, for health reports and the results of publishing, which others than operators read. */
export function publicErrorText(error: unknown): string {
  return errorText(error, (each) => ("errors" in each ? each.message : publicTextOf(each)));
}

/** Like {@link publicErrorText}, but also names the Kafka brokers that could not be reached. It never names a database. */
export function healthErrorText(error: unknown): string {
  const brokers = [...new Set(brokersOf(error))].toSorted();
  return publicErrorText(error) + (brokers.length > 0 ? ` (Kafka at ${brokers.join(", ")})` : "");
}

function brokersOf(error: unknown): readonly string[] {
  if (!(error instanceof Error)) return [];
  // kafkajs has a field for the broker, and platformatic only a message.
  const { broker, code, errors = [] } = error as { broker?: string; code?: unknown; errors?: unknown };
  const own = code === "PLT_KFK_NETWORK" ? /^Connection to (\S+) failed/.exec(error.message)?.[1] : broker;
  return own ? [own] : [error.cause, errors].flat().flatMap(brokersOf);
}

function messagesOf(error: unknown, textOf: (error: Error) => string): readonly string[] {
  const cause = rootCause(error);
  if (!(cause instanceof Error)) return [String(cause)];
  const parts =
    "errors" in cause && Array.isArray(cause.errors)
      ? cause.errors.map((each) => messagesOf(each, textOf))
      : [];
  const inOrder = parts.toSorted((a, b) => a.join().localeCompare(b.join()));
  // The Kafka libraries' own message is the generic text of the error code.
  const reason = "serverErrorMessage" in cause ? cause.serverErrorMessage : undefined;
  const own = typeof reason === "string" && reason !== "" ? [textOf(cause), reason] : [textOf(cause)];
  return [...own.map((message) => message.trimEnd().replace(/\.$/, "")), ...inOrder.flat()];
}
