import { type Attempt } from "#core/deliveries/delivery.ts";
import { classifyResponse } from "#core/deliveries/http-outcome.ts";
import { type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { type OutgoingEvent } from "#core/subscriptions/template-fields.ts";
import { createEncoder } from "#core/subscriptions/webhook-content.ts";

import { type HttpClient } from "./http-client.ts";
import { type WebhookSecrets } from "./keyring.ts";
import { requesterFor } from "./requester.ts";
import { createSigner } from "./signing.ts";

export interface EndpointOptions {
  readonly client: HttpClient;
  /** Whose webhook it is; undefined for the operator's. A tenant is not sent the producer's trace context. */
  readonly tenant: string | undefined;
  readonly destination: WebhookDestination;
  readonly secrets: WebhookSecrets;
  readonly retryStatuses: readonly number[];
  /** This installation's name in the CloudEvents handshake. */
  readonly origin: string;
}

/** An attempt that has ended. */
export interface Sent {
  readonly attempt: Omit<Attempt, "probe">;
  readonly retryAfterMs?: number | undefined;
}

/** A request in flight. */
export interface Sending {
  /** Never rejects. */
  readonly sent: Promise<Sent>;
  abort(error: string): void;
}

/** Signs an event and posts it, as one attempt. */
export type Endpoint = (webhookId: string, event: OutgoingEvent) => Sending;

export function createEndpoint({
  client,
  tenant,
  destination,
  secrets,
  retryStatuses,
  origin,
}: EndpointOptions): Endpoint {
  const encoder = createEncoder(destination);
  const request = requesterFor(client, destination, secrets, tenant);
  const keys = secrets.keys.map(({ secret, expiresAt = Infinity }) => ({
    sign: createSigner(secret),
    expiresAt,
  }));

  return (id, event) => {
    const now = Date.now();
    const started = performance.now();
    const timestamp = Math.floor(now / 1_000);
    const content = encoder.ok ? encoder.value(event) : encoder;
    if (!content.ok) return notSent(now, content.violations[0].description);
    const { body } = content.value;
    const headers = content.value.headers.flat();
    const signatures = keys
      .filter(({ expiresAt }) => expiresAt > now)
      .map(({ sign }) => sign(id, timestamp, body));
    headers.push(
      "webhook-id",
      id,
      "webhook-timestamp",
      String(timestamp),
      "webhook-signature",
      signatures.join(" "),
    );
    if (event.traceParent !== undefined && tenant === undefined)
      headers.push("traceparent", event.traceParent);
    if (destination.handshake) headers.push("webhook-request-origin", origin);

    const { result, abort } = request({ method: "POST", headers, body });
    const sent = result.then(({ status, headers: responseHeaders, preview, error }): Sent => {
      const retryAfter = responseHeaders?.["retry-after"];
      const { outcome, retryAfterMs } = classifyResponse({ status, retryAfter }, retryStatuses, Date.now());
      const isRedirect = status !== undefined && status >= 300 && status < 400;
      const location = isRedirect ? responseHeaders?.location : undefined;
      const [time, durationMs] = [BigInt(now) * 1_000n, performance.now() - started];
      return {
        attempt: { time, durationMs, outcome, httpStatus: status, responsePreview: preview, location, error },
        retryAfterMs,
      };
    });
    return { sent, abort };
  };
}

/** The event cannot be encoded, and a retry would not change that. */
function notSent(now: number, error: string): Sending {
  const attempt = { time: BigInt(now) * 1_000n, durationMs: 0, outcome: "REJECTED", error } as const;
  return { sent: Promise.resolve({ attempt }), abort: () => {} };
}
