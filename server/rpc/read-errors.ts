import { Code, ConnectError } from "@connectrpc/connect";
import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { conditionOf, isUndefinedObject, isTransientReadError } from "#postgres/db/errors.ts";
import { type ReadSource } from "../health/schema-watch.ts";
import { toConnectError } from "./errors.ts";

const RETRY_AFTER_MS = 1_000;

/**
 * The client error for a failed database read. Returns undefined if the failure is a bug.
 *
 * @param source the database that was read. While it has pending migrations, a missing table is not a bug.
 * @param advice a sentence on how to ask for less after a timeout, or empty if the caller cannot.
 */
export function toReadError(
  error: unknown,
  source?: ReadSource,
  advice = "Request a smaller page.",
): ConnectError | undefined {
  if (error instanceof ConnectError) return error;
  if (error instanceof StoreTimeoutError) {
    return toConnectError(
      {
        code: Code.DeadlineExceeded,
        reason: "QUERY_TIMEOUT",
        // A slow query cannot be told from a busy database. There is no RetryInfo, because repeating the first adds to the load.
        message: [error.message, advice, "If the database is only busy, retry later."]
          .filter(Boolean)
          .join(" "),
      },
      error,
    );
  }
  if (source?.behind !== undefined && isUndefinedObject(error)) {
    return toConnectError(
      {
        code: Code.Unavailable,
        reason: "DATABASE_UNAVAILABLE",
        message: `Cannot read from the database, because ${source.behind}. Retry when the schema is up to date.`,
        retryAfterMs: RETRY_AFTER_MS,
      },
      error,
    );
  }
  if (!(error instanceof StoreUnavailableError) && !isTransientReadError(error)) return undefined;
  const { service, clientMessage } = error instanceof StoreUnavailableError ? error : {};
  return toConnectError(
    {
      code: Code.Unavailable,
      reason: "DATABASE_UNAVAILABLE",
      message:
        clientMessage ?? `${service ?? source?.name ?? "PostgreSQL"} ${conditionOf(error)}. Retry later.`,
      retryAfterMs: RETRY_AFTER_MS,
    },
    error,
  );
}
