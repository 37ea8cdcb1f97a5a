import { rootCause } from "../../errors.ts";

/** The protocol name of a broker error, such as "UNKNOWN_TOPIC_OR_PARTITION". */
export function protocolError(error: unknown): string | undefined {
  const cause = rootCause(error);
  return cause instanceof Error && "type" in cause && typeof cause.type === "string" ? cause.type : undefined;
}

/** Whether the error is a connection failure rather than a broker response. The request may have been sent. */
export function isConnectionError(error: unknown): boolean {
  const cause = rootCause(error);
  return cause instanceof Error && /^KafkaJSConnection(Closed)?Error$/.test(cause.name);
}
