import { Code } from "@connectrpc/connect";

import { weirErrorOf } from "#sdk/index.ts";
import { APP_NAME } from "./environment.ts";

/** The server's message for a failed call, or the message of any other error. */
export function messageOf(error: unknown): string {
  const isUnreachable = error instanceof Error && error.cause instanceof TypeError;
  if (isUnreachable) return `Cannot reach ${APP_NAME}. Check your connection, and try again.`;
  return weirErrorOf(error)?.message ?? (error instanceof Error ? error.message : String(error));
}

/** How long the server asks to wait, if a call exceeded a limit and can succeed later. */
export function limitDelayOf(error: unknown): number | undefined {
  const { code, retryAfterMs } = weirErrorOf(error) ?? {};
  return code === Code.ResourceExhausted ? retryAfterMs : undefined;
}
