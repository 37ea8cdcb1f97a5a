import { type Result } from "#core/reason.ts";
import { isSameUrl, type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { reject } from "#core/violations.ts";

import { type Outbound } from "../driver.ts";
import { type Exchange, type HttpResult } from "../http-client.ts";
import { requesterFor } from "./requester.ts";
import { type PlainWebhook } from "./secrets.ts";

/**
 * Asks an endpoint for consent, as in section 4 of the CloudEvents webhook specification, and adds the rate that it
 * grants. Consent lasts while the URL stays the same.
 */
export async function requestConsent(
  webhook: PlainWebhook,
  outbound: Outbound,
  run: (start: () => Exchange) => Promise<HttpResult>,
  before?: WebhookDestination,
): Promise<Result<WebhookDestination>> {
  const { destination } = webhook;
  const { origin } = outbound;
  const granted = (allowedPerMinute?: number) =>
    ({ ok: true, value: { ...destination, allowedPerMinute } }) as const;
  if (!hasHandshake(destination)) return granted();
  if (before && hasHandshake(before) && isSameUrl(before, destination))
    return granted(before.allowedPerMinute);

  const request = requesterFor(webhook, outbound);
  const { status, headers, error } = await run(() =>
    request({ method: "OPTIONS", headers: ["webhook-request-origin", origin] }),
  );
  if (error !== undefined) return refused(error);
  const header = (name: string): string | undefined => headers?.[name]?.toString().trim().toLowerCase();
  const allowed = header("webhook-allowed-origin");
  if (allowed !== "*" && allowed !== origin.toLowerCase())
    return refused(`It returned ${status} without "WebHook-Allowed-Origin: ${origin}".`);
  const rate = header("webhook-allowed-rate") ?? "*";
  if (rate === "*") return granted();
  if (/^[1-9]\d{0,8}$/.test(rate)) return granted(Number(rate));
  return refused('Its WebHook-Allowed-Rate is neither "*" nor a positive integer.');
}

/** An endpoint may need credentials to consent, so the handshake waits for the update that enters them. */
function hasHandshake({ handshake, missingCredentials }: WebhookDestination): boolean {
  return handshake && missingCredentials === undefined;
}

function refused(reason: string): Result<never> {
  return reject("", "HANDSHAKE_FAILED", `The endpoint did not consent to the webhook handshake. ${reason}`);
}
