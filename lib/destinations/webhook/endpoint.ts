import { classifyResponse } from "#core/deliveries/http-outcome.ts";
import { retriedStatuses, type RetryPolicy } from "#core/subscriptions/subscription.ts";
import { createEncoder } from "#core/subscriptions/webhook-content.ts";

import { startAttempt } from "../attempt.ts";
import { type Endpoint, type Outbound } from "../driver.ts";
import { requesterFor, targetOf } from "./requester.ts";
import { type PlainWebhook } from "./secrets.ts";
import { createRequestSigner } from "./signing.ts";

/** Signs each event and posts it. A tenant is not sent the producer's trace context. */
export function createEndpoint(webhook: PlainWebhook, outbound: Outbound, retry: RetryPolicy): Endpoint {
  const { destination, secrets } = webhook;
  const { tenant, origin } = outbound;
  const retryStatuses = retriedStatuses(retry);
  const encoder = createEncoder(destination);
  const request = requesterFor(webhook, outbound);
  const sign = createRequestSigner(secrets, destination.extraSignature?.scheme, targetOf(webhook));

  return (id, event) => {
    const attempt = startAttempt();
    const content = encoder.ok ? encoder.value(event) : encoder;
    if (!content.ok) return attempt.reject(content.violations[0].description);
    const { headers: signed, body, query } = sign(id, content.value, attempt.now);
    const headers = signed.flat();
    if (event.traceParent !== undefined && tenant === undefined)
      headers.push("traceparent", event.traceParent);
    if (destination.handshake) headers.push("webhook-request-origin", origin);

    const { result, abort } = request({ method: "POST", headers, body, query });
    const sent = result.then((response) => {
      const head = { status: response.status, retryAfter: response.headers?.["retry-after"] };
      return attempt.end(response, classifyResponse(head, retryStatuses, Date.now()));
    });
    return { result: sent, abort };
  };
}
