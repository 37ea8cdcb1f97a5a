import { Code, ConnectError } from "@connectrpc/connect";

import { type Reason, weirErrorOf } from "#sdk/index.ts";
import { humanize } from "../lib/format.ts";
import { APP_NAME, IS_PORTAL } from "./environment.ts";

const SUBSCRIPTION = IS_PORTAL ? "endpoint" : "subscription";

/** Replaces the messages that are written for programmers, with resource names, methods or flags. */
const MESSAGES: Readonly<Partial<Record<Reason, string>>> = {
  ETAG_MISMATCH: "This was changed a moment ago, so nothing was done. Look at it, and try again.",
  SUBSCRIPTION_NOT_FOUND: `This ${SUBSCRIPTION} does not exist. It may have been deleted.`,
  SUBSCRIPTION_EXISTS: `Another ${SUBSCRIPTION} has this ID.`,
  CREDENTIALS_MISSING: `The URL has a new host. Edit the ${SUBSCRIPTION} to enter its credentials again.`,
  RECOVERY_MAY_REPEAT: "This may send delivered events again. Start the range later, or accept the repeats.",
  ...(IS_PORTAL && {
    EVENT_NOT_FOUND: "This event does not exist. It may have expired.",
    TOKEN_EXPIRED: "This link has expired.",
    TENANT_NOT_FOUND: "This link is for another account.",
    INVALID_NAME: "This link is incomplete or mistyped.",
    WRONG_DESTINATION: "That is not possible for this kind of endpoint.",
    CANCELLATION_NOT_RECORDED:
      "This cannot be undone in one step. Choose Send missed, and then Discarded deliveries.",
    RECOVERY_NOT_FOUND: "This is no longer running.",
    RECOVERY_OPEN: "We are still sending or discarding past events for this endpoint. Wait for that to end.",
  }),
};

/** What people call the field at a path such as "subscription.webhook.oauth.client_id": "Client ID". A header keeps its name. */
export function fieldLabel(path: string): string {
  const header = /(?:^|\.)(?:event_)?headers\.(.+)$/.exec(path)?.[1];
  if (header !== undefined) return header;
  const name = path
    .replaceAll(/\[.*?\]/g, "")
    .split(".")
    .at(-1)!;
  return IS_PORTAL && name === "description" ? "Name" : humanize(name);
}

/** What is wrong with a field, after its label unless the text begins by naming it. */
export function describeViolation(violation: {
  readonly field: string;
  readonly description: string;
}): string {
  const { field, description } = violation;
  const label = fieldLabel(field);
  const isNamed = description.toLowerCase().startsWith(`the ${label.toLowerCase()} `);
  return label === "" || isNamed ? description : `${label}: ${description}`;
}

/** Says in words why a call failed, with a line for each invalid field. Any other error keeps its message. */
export function messageOf(error: unknown): string {
  const isUnreachable = error instanceof Error && error.cause instanceof TypeError;
  if (isUnreachable) return `Cannot reach ${APP_NAME}. Check your connection, and try again.`;
  const failure = weirErrorOf(error);
  if (failure === undefined) return error instanceof Error ? error.message : String(error);
  const lines = failure.violations.map(describeViolation).join("\n");
  return MESSAGES[failure.reason as Reason] ?? (lines || failure.message);
}

/** Whether a call failed because what it names does not exist. */
export function isNotFound(error: unknown): boolean {
  const { code, reason } = weirErrorOf(error) ?? {};
  return code === Code.NotFound && reason !== undefined;
}

/** The response of a call, or undefined if what it names does not exist. */
export function unlessNotFound<Response>(call: Promise<Response>): Promise<Response | undefined> {
  return call.catch((error: unknown) => (isNotFound(error) ? undefined : Promise.reject(error)));
}

const UNKNOWN_OUTCOMES = new Set([Code.Unavailable, Code.DeadlineExceeded, Code.Unknown, Code.Internal]);

/** Whether a call may have taken effect although it failed. */
export function isOutcomeUnknown(error: unknown): boolean {
  return error instanceof ConnectError && UNKNOWN_OUTCOMES.has(error.code);
}

/** How long the server asks to wait, if a call exceeded a limit and can succeed later. */
export function limitDelayOf(error: unknown): number | undefined {
  const { code, retryAfterMs } = weirErrorOf(error) ?? {};
  return code === Code.ResourceExhausted ? retryAfterMs : undefined;
}
