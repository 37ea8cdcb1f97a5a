import { encodeHttpBinary } from "#core/cloudevents/http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { type Attempt } from "#core/deliveries/delivery.ts";
import { classifyResponse } from "#core/deliveries/http-outcome.ts";
import { type AcceptedEvent, type CloudEvent } from "#core/event.ts";
import { type WebhookDestination } from "#core/subscriptions/subscription.ts";

import { type HttpClient } from "./http-client.ts";
import { type WebhookSecrets } from "./keyring.ts";
import { createSigner } from "./signing.ts";

export interface EndpointOptions {
  readonly client: HttpClient;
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

/** Signs an event and posts it, once. */
export type Endpoint = (
  webhookId: string,
  event: Pick<AcceptedEvent, "event"> & Partial<Pick<AcceptedEvent, "traceParent">>,
) => Sending;

export function createEndpoint({
  client,
  destination,
  secrets,
  retryStatuses,
  origin,
}: EndpointOptions): Endpoint {
  const { url, timeoutMs, format, handshake } = destination;
  const keys = secrets.keys.map(({ secret, expiresAt = Infinity }) => ({
    sign: createSigner(secret),
    expiresAt,
  }));
  const fixedHeaders = Object.entries({
    "user-agent": "Weir",
    ...(handshake && { "webhook-request-origin": origin }),
    ...secrets.headers,
  }).flat();

  return (id, { event, traceParent }) => {
    const now = Date.now();
    const started = performance.now();
    const timestamp = Math.floor(now / 1_000);
    const { headers, body } = encode(event, format);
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
    if (traceParent !== undefined) headers.push("traceparent", traceParent);
    headers.push(...fixedHeaders);

    const { result, abort } = client.request({ method: "POST", url, headers, body, timeoutMs });
    const sent = result.then(({ status, headers: responseHeaders, preview, error }): Sent => {
      const retryAfter = [responseHeaders?.["retry-after"]].flat()[0];
      const { outcome, retryAfterMs } = classifyResponse({ status, retryAfter }, retryStatuses, Date.now());
      const isRedirect = status !== undefined && status >= 300 && status < 400;
      const location = isRedirect ? [responseHeaders?.["location"]].flat()[0] : undefined;
      const [time, durationMs] = [BigInt(now) * 1_000n, performance.now() - started];
      return {
        attempt: { time, durationMs, outcome, httpStatus: status, responsePreview: preview, location, error },
        retryAfterMs,
      };
    });
    return { sent, abort };
  };
}

function encode(
  event: CloudEvent,
  format: WebhookDestination["format"],
): { headers: string[]; body: Uint8Array } {
  if (format === "binary") {
    const { headers, body } = encodeHttpBinary(event);
    return { headers: headers.flat(), body };
  }
  return {
    headers: ["content-type", STRUCTURED_JSON],
    body: encodeStructuredJson(format === "thin" ? { ...event, data: undefined } : event),
  };
}
