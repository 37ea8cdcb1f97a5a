import { classifyResponse } from "#core/deliveries/http-outcome.ts";
import { retriedStatuses, type RetryPolicy } from "#core/subscriptions/subscription.ts";
import { createEncoder } from "#core/subscriptions/webhook-content.ts";

import { type Endpoint, type Outbound, type Sent } from "../driver.ts";
import { type Exchange } from "../http-client.ts";
import { requesterFor } from "./requester.ts";
import { type PlainWebhook } from "./secrets.ts";
import { createRequestSigner } from "./signing.ts";

/** Signs each event and posts it. A tenant is not sent the producer's trace context. */
export function createEndpoint(webhook: PlainWebhook, outbound: Outbound, retry: RetryPolicy): Endpoint {
  const { destination, secrets } = webhook;
  const { tenant, origin } = outbound;
  const retryStatuses = retriedStatuses(retry);
  const encoder = createEncoder(destination);
  const request = requesterFor(webhook, outbound);
  const sign = createRequestSigner(secrets, destination.extraSignature?.scheme);

  return (id, event) => {
    const now = Date.now();
    const started = performance.now();
    const content = encoder.ok ? encoder.value(event) : encoder;
    if (!content.ok) return notSent(now, content.violations[0].description);
    const { body } = content.value;
    const headers = sign(id, content.value, now).flat();
    if (event.traceParent !== undefined && tenant === undefined)
      headers.push("traceparent", event.traceParent);
    if (destination.handshake) headers.push("webhook-request-origin", origin);

    const { result, abort } = request({ method: "POST", headers, body });
    const sent = result.then(({ status, headers: responseHeaders, preview, error, isOverloaded }): Sent => {
      const retryAfter = responseHeaders?.["retry-after"];
      const { outcome, retryAfterMs } = classifyResponse({ status, retryAfter }, retryStatuses, Date.now());
      const isRedirect = status !== undefined && status >= 300 && status < 400;
      const location = isRedirect ? responseHeaders?.location : undefined;
      const [time, durationMs] = [BigInt(now) * 1_000n, performance.now() - started];
      return {
        attempt: { time, durationMs, outcome, httpStatus: status, responsePreview: preview, location, error },
        retryAfterMs,
        isOverloaded,
      };
    });
    return { result: sent, abort };
  };
}

/** The event cannot be encoded, and a retry would not change that. */
function notSent(now: number, error: string): Exchange<Sent> {
  const attempt = { time: BigInt(now) * 1_000n, durationMs: 0, outcome: "REJECTED", error } as const;
  return { result: Promise.resolve({ attempt }), abort: () => {} };
}
