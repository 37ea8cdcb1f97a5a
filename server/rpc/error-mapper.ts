import { randomUUID } from "node:crypto";
import { Code, ConnectError } from "@connectrpc/connect";
import { StoreUnavailableError } from "#core/store/store.ts";
import { type Logger } from "#runtime/log.ts";
import { addDetails, type Failure, reasonOf, toConnectError } from "./errors.ts";

/**
 * Maps anything thrown by a request to the error to respond with, which always has a reason. Expected errors pass
 * unchanged, and if the event store was unavailable, the cause is logged. Errors from connect-node (too large, unparsable,
 * late) get their details added in place. Anything else is a bug: it is logged once with a correlation id, and the response
 * reveals only that id.
 */
export type ErrorMapper = (error: unknown, method: string) => ConnectError;

/** During an outage every request fails alike, so each method logs the cause only this often. */
const OUTAGE_LOG_INTERVAL_MS = 10_000;

/** Creates the error mapper of a server. `readLimitBytes` is connect-node's message size limit. */
export function createErrorMapper(log: Logger, readLimitBytes: number): ErrorMapper {
  /** Rewrites connect-node's message, which names its own option and sometimes the actual size. */
  const tooLarge = (error: ConnectError): ConnectError => {
    const actual = /size (\d+) is larger/.exec(error.rawMessage)?.[1];
    const limit = /readMaxBytes (\d+)/.exec(error.rawMessage)?.[1] ?? String(readLimitBytes);
    addDetails(error, {
      reason: "MESSAGE_TOO_LARGE",
      metadata: { limit, unit: "bytes", ...(actual !== undefined && { actual }) },
    });
    const has = actual === undefined ? "exceeds the" : `has ${actual} bytes, which exceeds the`;
    const { rawMessage, message } = new ConnectError(
      `The message ${has} limit of ${limit} bytes.`,
      error.code,
    );
    return Object.assign(error, { rawMessage, message });
  };
  const unexpected = (error: unknown, method: string): ConnectError => {
    const correlationId = randomUUID();
    log.error("Unexpected error in a request", { correlationId, method, error });
    return toConnectError({
      code: Code.Internal,
      reason: "INTERNAL",
      message: `Unexpected error. Search the server's log for ${correlationId}.`,
      metadata: { correlationId },
    });
  };
  const outageLoggedAt = new Map<string, number>();
  /** The response does not say why, and the store's health checks may never see a failure that passes. */
  const logOutage = (error: StoreUnavailableError, method: string): void => {
    const now = performance.now();
    if (now - (outageLoggedAt.get(method) ?? -Infinity) < OUTAGE_LOG_INTERVAL_MS) return;
    outageLoggedAt.set(method, now);
    log.warn("A request failed, because the event store is unavailable", { method, error });
  };
  return (error, method) => {
    if (!(error instanceof ConnectError)) return unexpected(error, method);
    if (error.cause instanceof StoreUnavailableError) logOutage(error.cause, method);
    if (reasonOf(error) !== undefined) return error;
    if (error.code === Code.ResourceExhausted) return tooLarge(error);
    const details = LIBRARY_ERRORS[error.code];
    if (details !== undefined) {
      addDetails(error, details);
      return error;
    }
    const { code, rawMessage, message, details: ours } = unexpected(error, method);
    // In place, because connect-node may be about to write this same object.
    return Object.assign(error, { code, rawMessage, message, details: ours });
  };
}

const LIBRARY_ERRORS: Partial<Record<Code, Pick<Failure, "reason" | "metadata">>> = {
  [Code.InvalidArgument]: { reason: "INVALID_REQUEST" },
  [Code.Unimplemented]: { reason: "UNIMPLEMENTED" },
  [Code.DeadlineExceeded]: { reason: "DEADLINE_EXCEEDED" },
  [Code.Canceled]: { reason: "CANCELLED" },
  [Code.Aborted]: { reason: "CANCELLED" },
};

/**
 * Blames the client for an error from reading a request. connect-node reports invalid protobuf and corrupt compressed
 * data as INTERNAL. The error is changed in place, because connect-node may be about to write this same object.
 */
export function asInputError(error: unknown): unknown {
  if (!(error instanceof ConnectError) || error.code !== Code.Internal || reasonOf(error) !== undefined)
    return error;
  addDetails(error, { reason: "INVALID_REQUEST" });
  return Object.assign(error, { code: Code.InvalidArgument });
}
