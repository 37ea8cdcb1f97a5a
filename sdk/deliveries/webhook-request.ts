import { timestampMs } from "@bufbuild/protobuf/wkt";
import { parseTimestamp } from "../../lib/core/encoding/timestamp.ts";
import { type Result } from "../../lib/core/reason.ts";
import { WEBHOOK_FORMATS } from "../../lib/core/subscriptions/subscription.ts";
import { createEncoder } from "../../lib/core/subscriptions/webhook-content.ts";
import { decodeMessage } from "../cloudevents/json-event.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { type WebhookFormat } from "../gen/weir/v1/subscription_pb.ts";

// `weir listen` follows a webhook's rules with these. They are not exports of the package.
export { classifyResponse } from "../../lib/core/deliveries/http-outcome.ts";
export { EXTRA_PROVIDERS, PROVIDERS } from "../../lib/core/signatures/providers.ts";
export { formatOf, withSecond } from "../../lib/core/signatures/scheme.ts";
export {
  checkCanSign,
  createSigner,
  type Signing,
  withSignatures,
} from "../../lib/core/signatures/signer.ts";
export { createForgeryTest, FORGERY } from "../../lib/core/sources/forgery.ts";
export { withQuery } from "../../lib/core/sources/kept.ts";
export { readAddedHeaders } from "../../lib/core/subscriptions/added-headers.ts";
export { checkCustomHeader } from "../../lib/core/subscriptions/custom-headers.ts";
export { checkSigningSecret } from "../../lib/core/subscriptions/signing-secret.ts";
export { retriedStatuses } from "../../lib/core/subscriptions/subscription.ts";

/** The content of a webhook request, before it is signed. */
export interface WebhookRequest {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
  /** For a source's event in the binary format, the query parameters that the source kept. */
  readonly query?: string | undefined;
}

/**
 * Returns a function that encodes a stored event as Weir does for a webhook, with the producer's exact payload bytes and time.
 *
 * Throws a TypeError if the template is invalid. The function throws one if its output is too large.
 *
 * @param template for WebhookFormat.TEMPLATE.
 */
export function createWebhookEncoder(
  format: WebhookFormat,
  template?: string,
  eventHeaders?: Readonly<Record<string, string>>,
): (event: Event) => WebhookRequest {
  const encode = valueOf(
    createEncoder({ format: WEBHOOK_FORMATS[format - 1] ?? "json", template, eventHeaders }),
  );
  return ({ cloudEvent, timeText, receiveTime, position, principal }) => {
    const { headers, ...content } = valueOf(
      encode({
        event: { ...decodeMessage(cloudEvent!), time: parseTimestamp(timeText) },
        principal,
        ...(receiveTime && { acceptTime: timestampMs(receiveTime) }),
        ...(position && { position }),
      }),
    );
    return { headers: Object.fromEntries(headers), ...content };
  };
}

function valueOf<T>(result: Result<T>): T {
  if (result.ok) return result.value;
  throw new TypeError(result.violations.map(({ description }) => description).join(" "));
}
