import { encodeBase64 } from "../../lib/core/encoding/base64.ts";
import { decodeUtf8Lossy } from "../../lib/core/encoding/utf8.ts";
import { WEBHOOK_FORMATS } from "../../lib/core/subscriptions/subscription.ts";
import { createEncoder } from "../../lib/core/subscriptions/webhook-content.ts";
import { checkKeys } from "../checks.ts";
import { decodeMessage } from "../cloudevents/json-event.ts";
import { fromNewEvent, type NewEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { checkSchemaOptions, SCHEMA_KEYS, type SchemaOptions } from "../schemas/schema.ts";
import { importKey, signedContent } from "./signature.ts";

/** Options of {@link signWebhook}. */
export interface SignOptions {
  /** The secret (`whsec_…`) that the handler verifies with. */
  readonly secret: string;
  /** The subscription's format. Default: "structured". */
  readonly format?: (typeof WEBHOOK_FORMATS)[number] | undefined;
  /** The subscription's template, for the format "template". */
  readonly template?: string | undefined;
  /** The `webhook-id` header. Default: a random id. */
  readonly webhookId?: string | undefined;
}

/** A request that `fetch`, `new Request` and `verifyWebhook` accept. Its body is bytes only in the format "binary". */
export interface SignedWebhook<Body = string> {
  readonly method: "POST";
  readonly headers: Record<string, string>;
  readonly body: Body;
}

/**
 * Returns the request that a webhook would get for an event, signed now. It takes the event as `publish` does. Rejects
 * with a TypeError for an invalid event or option.
 *
 * @example
 * ```ts
 * const request = await signWebhook({ source: "/shop", type: "com.acme.order.placed" }, { secret });
 * const response = await handler(new Request("http://localhost/webhook", request));
 * ```
 */
export function signWebhook<Events = unknown>(
  event: NoInfer<TypedEvent<Events, NewEvent>>,
  options: SignOptions &
    SchemaOptions<Events> & { readonly format?: Exclude<SignOptions["format"], "binary"> },
): Promise<SignedWebhook>;
export function signWebhook<Events = unknown>(
  event: NoInfer<TypedEvent<Events, NewEvent>>,
  options: SignOptions & SchemaOptions<Events>,
): Promise<SignedWebhook<string | Uint8Array<ArrayBuffer>>>;
export async function signWebhook(
  event: NewEvent,
  options: SignOptions & SchemaOptions,
): Promise<SignedWebhook<unknown>> {
  checkKeys(options, ["secret", "format", "template", "webhookId", ...SCHEMA_KEYS]);
  checkSchemaOptions(options);
  const { secret, format = "structured", template, webhookId = `msg_${crypto.randomUUID()}` } = options;
  if (!WEBHOOK_FORMATS.includes(format))
    throw new TypeError(`format must be one of ${WEBHOOK_FORMATS.join(", ")}.`);
  if ((format === "template") !== (template !== undefined))
    throw new TypeError('Set both format "template" and template, or neither.');
  const signer = await importKey(secret).catch(() => undefined);
  if (signer?.key.type !== "secret")
    throw new TypeError(
      "secret must be whsec_ followed by base64. A public key cannot sign, so give the handler such a secret in its test.",
    );

  const encoder = createEncoder({ format, template });
  const content = encoder.ok
    ? encoder.value({ event: decodeMessage(fromNewEvent(event, options)), acceptTime: Date.now() })
    : encoder;
  if (!content.ok) throw new TypeError(content.violations[0].description);
  const { headers, body } = content.value;
  const timestamp = String(Math.floor(Date.now() / 1_000));
  const signature = await crypto.subtle.sign("HMAC", signer.key, signedContent(webhookId, timestamp, body));
  return {
    method: "POST",
    headers: {
      ...Object.fromEntries(headers),
      "webhook-id": webhookId,
      "webhook-timestamp": timestamp,
      "webhook-signature": signer.prefix + encodeBase64(new Uint8Array(signature)),
    },
    body: format === "binary" ? new Uint8Array(body) : decodeUtf8Lossy(body),
  };
}
