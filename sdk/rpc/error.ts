import { type Code, ConnectError } from "@connectrpc/connect";
import { type Reason } from "../../lib/core/reason.ts";
import { BadRequestSchema, ErrorInfoSchema, RetryInfoSchema } from "../gen/google/rpc/error_details_pb.ts";

/** The details of a failed call. */
export interface WeirError {
  /** The Connect code, such as Code.InvalidArgument. */
  readonly code: Code;
  /** What went wrong and what to do, for humans. */
  readonly message: string;
  /**
   * The machine-readable reason, from Weir's fixed list (a newer server may add more). It is undefined if the error did
   * not come from Weir, for example if the server was unreachable or the deadline passed.
   */
  readonly reason: Reason | (string & {}) | undefined;
  /** Details that depend on the reason, such as limit, actual and unit. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Every violation in the request, with its field path. The list is empty if the request was valid. */
  readonly violations: readonly Violation[];
  /**
   * How many milliseconds to wait before retrying, from the server or a proxy's Retry-After header. It is undefined if
   * neither suggested a retry.
   */
  readonly retryAfterMs: number | undefined;
}

/** A problem with one field of a request. */
export interface Violation {
  /** The path within the request, such as "event.attributes.time". */
  readonly field: string;
  /** What is wrong, and what to do. */
  readonly description: string;
  /** The machine-readable reason, from the same list as `WeirError.reason`. */
  readonly reason: Reason | (string & {});
}

/**
 * Decodes the error of a failed call. For a PublishError, it returns the event's `answer`, which is undefined if no call
 * for the event has failed. Returns undefined for any other value.
 *
 * @example
 * ```ts
 * try {
 *   await weir.ingest.createEvent({ event });
 * } catch (error) {
 *   if (weirErrorOf(error)?.reason !== "PUBLISH_OUTCOME_UNKNOWN") throw error;
 *   await weir.ingest.createEvent({ event }); // safe: a duplicate is stored once
 * }
 * ```
 */
export function weirErrorOf(error: unknown): WeirError | undefined {
  // The class's module imports this one, so its brand stands in for `instanceof`.
  if (Symbol.for("weir.PublishError") in Object(error)) return (error as { answer?: WeirError }).answer;
  if (!(error instanceof ConnectError)) return undefined;
  const info = error.findDetails(ErrorInfoSchema).find((detail) => detail.domain === "weir");
  const delay = error.findDetails(RetryInfoSchema)[0]?.retryDelay;
  return {
    code: error.code,
    message: messageOf(error),
    reason: info?.reason,
    metadata: info?.metadata ?? {},
    violations: error
      .findDetails(BadRequestSchema)
      .flatMap((detail) => detail.fieldViolations)
      .map(({ field, description, reason }) => ({ field, description, reason })),
    retryAfterMs:
      delay === undefined
        ? retryAfterMsOf(error.metadata.get("retry-after"))
        : Number(delay.seconds) * 1000 + Math.ceil(delay.nanos / 1e6),
  };
}

/** Caps Retry-After, because a proxy cannot know when Weir will be back. */
const MAX_RETRY_AFTER_MS = 30_000;

/** Retry-After is a number of seconds, or a date. */
function retryAfterMsOf(header: string | null): number | undefined {
  if (header === null) return undefined;
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(0, ms), MAX_RETRY_AFTER_MS);
}

/** Appends the root cause, because Node.js reports every network error as just "fetch failed". */
function messageOf({ rawMessage, cause }: ConnectError): string {
  // Under Jest, the errors of Node.js are not instances of the global Error.
  const rootCause = (cause as Error | undefined)?.cause as Partial<AggregateError> | undefined;
  // A host with several addresses fails with one error per address and no message of its own.
  const first = (rootCause?.errors?.[0] ?? rootCause) as Error | undefined;
  return first?.message ? `${rawMessage}: ${first.message}` : rawMessage;
}
