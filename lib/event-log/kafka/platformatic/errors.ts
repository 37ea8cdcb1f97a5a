import { findErrorBy, NetworkError } from "@platformatic/kafka";

/** Whether the error or a nested one is the named protocol error, such as "UNKNOWN_MEMBER_ID". */
export function isProtocolError(error: unknown, name: string): boolean {
  return error instanceof Error && Boolean(findErrorBy(error, "apiId", name));
}

/** Whether the error is a connection failure rather than a broker response. The request may have been sent. */
export function isConnectionError(error: unknown): boolean {
  return error instanceof Error && Boolean(findErrorBy(error, "code", NetworkError.code));
}

/** Returns the topic name of an unknown-topic error. The library identifies this error only by its message. */
export function unknownTopic(error: unknown): string | undefined {
  return error instanceof Error ? /^Unknown topic (.*)\.$/.exec(error.message)?.[1] : undefined;
}
