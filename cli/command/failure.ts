import { explainTlsError } from "../../sdk/rpc/tls-error.ts";
import { type WeirError, weirErrorOf } from "../../sdk/index.ts";
import { withoutControls } from "../output/control-characters.ts";
import { OutputError } from "../output/output.ts";

/** The gRPC status codes that commands act on. */
export const Code = {
  Canceled: 1,
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  NotFound: 5,
  AlreadyExists: 6,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  Aborted: 10,
  OutOfRange: 11,
  Unimplemented: 12,
  Internal: 13,
  Unavailable: 14,
  Unauthenticated: 16,
} as const;

/** Whether an error has one of these codes. */
export function hasCode(error: WeirError | undefined, ...codes: readonly number[]): boolean {
  return error !== undefined && codes.includes(error.code);
}

/**
 * Prints a failed call or an OutputError to standard error, as "`what` failed: …". Returns the exit code: 2 if Weir rejected an
 * argument, otherwise 3. Rethrows any other error.
 */
export function reportFailure(error: unknown, what: string): number {
  if (error instanceof OutputError) {
    process.stderr.write(`${what} failed:\n  ${error.message}\n`);
    return 3;
  }
  const weirError = weirErrorOf(error);
  if (weirError === undefined) throw error;
  return reportWeirError(weirError, what);
}

/** Like {@link reportFailure}, for an error that is already decoded. */
export function reportWeirError(error: WeirError, what: string): number {
  const lines =
    error.violations.length > 0
      ? error.violations.map(({ field, description }) => `  ${field}: ${description}\n`).join("")
      : `  ${explainTlsError(error.message)}\n`;
  // A message can quote an event or an endpoint's response.
  process.stderr.write(`${what} failed:\n${lines.split("\n").map(withoutControls).join("\n")}`);
  return hasCode(error, Code.InvalidArgument) ? 2 : 3;
}

/** Says why a fetch failed. Node.js reports only "fetch failed", with the real error, or one per address, as its cause. */
export function networkErrorMessage(error: Error): string {
  const cause: unknown = error instanceof AggregateError ? error.errors[0] : error.cause;
  return cause instanceof Error ? networkErrorMessage(cause) : explainTlsError(error.message);
}
