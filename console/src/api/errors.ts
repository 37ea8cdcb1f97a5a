import { weirErrorOf } from "#sdk/index.ts";

/** The server's message for a failed call, or the message of any other error. */
export function messageOf(error: unknown): string {
  const isUnreachable = error instanceof Error && error.cause instanceof TypeError;
  if (isUnreachable) return "Cannot reach Weir. Check that the server is running.";
  return weirErrorOf(error)?.message ?? (error instanceof Error ? error.message : String(error));
}
