import { Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "./error.ts";
import { type Status } from "../gen/google/rpc/status_pb.ts";

const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;

/** Codes worth a retry if the error did not come from Weir. */
const TRANSIENT_CODES: readonly Code[] = [
  Code.Canceled,
  Code.Unknown,
  Code.DeadlineExceeded,
  Code.ResourceExhausted,
  Code.Aborted,
  Code.Internal,
  Code.Unavailable,
];

/** Codes for which Weir guarantees that nothing was published. */
const NOT_PUBLISHED_CODES: readonly Code[] = [
  Code.InvalidArgument,
  Code.OutOfRange,
  Code.Unauthenticated,
  Code.PermissionDenied,
  Code.Unimplemented,
  Code.ResourceExhausted,
];

/** Reasons with other codes for which Weir guarantees that nothing was published. */
const NOT_PUBLISHED_REASONS: readonly string[] = [
  "PRODUCER_UNAVAILABLE",
  "KEYS_UNAVAILABLE",
  "TOKEN_CAPACITY",
  "BODY_CAPACITY",
  "NOT_FOUND",
];

/** Decodes the status of one event in a batch response like the error of a failed call. */
export function errorOfStatus(status: Status | undefined): WeirError {
  const error = new ConnectError(
    status?.message ?? "The response has no result for the event.",
    status?.code,
  );
  error.details = (status?.details ?? []).map(({ typeUrl, value }) => ({
    type: typeUrl.slice(typeUrl.lastIndexOf("/") + 1),
    value,
  }));
  return weirErrorOf(error)!;
}

/** What a caller knows that makes more errors worth a retry. */
export interface RetryContext {
  /** Whether a retry would use a new token. */
  readonly hasFreshTokens: boolean;
  /**
   * Whether an earlier call succeeded. On a first call, a 404 that is not from Weir means a wrong URL, and a query timeout means a
   * request that is too expensive. Later they mean a proxy that has no route during a deployment, and a busy database.
   */
  readonly hasSucceeded?: boolean;
}

/** Whether a retry may succeed. Retrying is always safe, because events with the same source, id and time are stored once. */
export function isRetryable(error: WeirError, { hasFreshTokens, hasSucceeded }: RetryContext): boolean {
  const { code, reason, retryAfterMs } = error;
  if (reason === undefined && hasSucceeded && (code === Code.Unimplemented || code === Code.NotFound))
    return !isMethodMissing(error);
  if (reason === undefined) return TRANSIENT_CODES.includes(code);
  if (reason === "TOKEN_EXPIRED") return hasFreshTokens;
  if (reason === "QUERY_TIMEOUT" && hasSucceeded) return true;
  return retryAfterMs !== undefined || reason === "DEADLINE_EXCEEDED";
}

/** How Connect's own router reports a missing method. Users' tests put that router in the place of Weir. */
const MISSING_IN_ROUTER = /is not implemented$|no handler registered/;

/** Whether the server lacks the method. A proxy's 404 has the same code, but no reason. */
function isMethodMissing({ code, reason, message }: WeirError): boolean {
  return code === Code.Unimplemented && (reason !== undefined || MISSING_IN_ROUTER.test(message));
}

/** Whether the event may be on the log despite the error. */
export function isOutcomeUnknown({ code, reason }: WeirError): boolean {
  if (reason === undefined) return TRANSIENT_CODES.includes(code);
  return !NOT_PUBLISHED_CODES.includes(code) && !NOT_PUBLISHED_REASONS.includes(reason);
}

/** The delay before a retry: the server's delay plus exponential backoff with full jitter. */
export function backoffMs(attempt: number, retryAfterMs = 0): number {
  return retryAfterMs + Math.random() * Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** attempt);
}
