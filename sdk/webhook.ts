import { checkKeys } from "./checks.ts";
import type { PlainEvent } from "./cloudevents/plain-event.ts";
import type { TypedEvent } from "./cloudevents/typed-event.ts";
import { checkSchemaOptions, SCHEMA_KEYS, type SchemaOptions } from "./schemas/schema.ts";
import { readEvent, readTemplateOutput } from "./webhook/content.ts";
import { type IncomingWebhook, readBody, readHeaders } from "./webhook/request.ts";
import { checkSignature, importKey, readSigned } from "./webhook/signature.ts";

export { WebhookError, type WebhookErrorReason } from "./webhook/error.ts";
export { type IncomingWebhook } from "./webhook/request.ts";

const FORMATS = ["structured", "json", "thin", "binary", "template"] as const;

/** Options of {@link verifyWebhook}. */
export interface VerifyOptions {
  /**
   * The subscription's secret (`whsec_…`) or Ed25519 public key (`whpk_…`). With a list, a signature from any listed
   * key is accepted.
   */
  readonly secret: string | readonly string[];
  /**
   * The subscription's format. The default reads "structured", "json" and "thin". With "binary", the attributes come
   * from headers, which the signature does not cover.
   */
  readonly format?: Exclude<(typeof FORMATS)[number], "template"> | undefined;
  /** How far `webhook-timestamp` may be from now, which limits replay attacks. Default: five minutes. */
  readonly toleranceMs?: number | undefined;
  /** The maximum number of bytes to read from a body that is a stream. Default: 32 MiB. */
  readonly maxBodyBytes?: number | undefined;
}

/** Options of {@link verifyWebhook} for a subscription with a template. */
export interface VerifyTemplateOptions extends Omit<VerifyOptions, "format"> {
  readonly format: "template";
}

/** The event of a verified request. */
export interface WebhookEvent extends Omit<PlainEvent, "receiveTime"> {
  /**
   * The `webhook-id` header, which is the same in every attempt of a delivery. Use it as an idempotency key, and skip a
   * request whose id you have already processed.
   */
  readonly webhookId: string;
  /** Set if the attributes came from headers, which the signature does not cover. `markHandled` refuses such an event. */
  readonly hasUnsignedAttributes?: true;
}

/** A verified request in the template format, which carries the template's output instead of an event. */
export interface TemplateWebhook<Data = unknown> extends Pick<WebhookEvent, "webhookId"> {
  /** The parsed body. */
  readonly data: Data;
}

/**
 * Verifies the signature and age of a webhook request, and returns its content as a plain object. `Events` is the
 * interface that `weir types generate` writes. With `Events` or `schemas`, the event's `type` narrows its `data`.
 *
 * Rejects with a WebhookError if the request is not to be trusted. Rejects with a TypeError if the receiver is at
 * fault: an option is invalid, the body has already been parsed, `format` is not the subscription's format, or the data
 * does not match its schema. Respond to a TypeError with a 5xx status, so that Weir retries until you have fixed the
 * receiver.
 *
 * It uses Web Crypto, and loads no other package unless you pass `schemas`.
 *
 * @example
 * ```ts
 * const event = await verifyWebhook<Events>(request, { secret: process.env.WEBHOOK_SECRET! });
 * ```
 */
export function verifyWebhook<Events = unknown>(
  request: IncomingWebhook,
  options: VerifyOptions & SchemaOptions<Events>,
): Promise<TypedEvent<NoInfer<Events>, WebhookEvent>>;
export function verifyWebhook<Data = unknown>(
  request: IncomingWebhook,
  options: VerifyTemplateOptions,
): Promise<TemplateWebhook<Data>>;
export async function verifyWebhook(
  request: IncomingWebhook,
  options: (VerifyOptions | VerifyTemplateOptions) & SchemaOptions,
): Promise<WebhookEvent | TemplateWebhook> {
  if (typeof options !== "object") throw new TypeError("Pass the secret as an option: { secret }.");
  checkKeys(options, ["secret", "format", "toleranceMs", "maxBodyBytes", ...SCHEMA_KEYS]);
  const { secret, format = "structured", toleranceMs = 300_000, maxBodyBytes = 32 * 1024 * 1024 } = options;
  if (!FORMATS.includes(format)) throw new TypeError(`format must be one of ${FORMATS.join(", ")}.`);
  if (!(toleranceMs > 0 && maxBodyBytes > 0))
    throw new TypeError("toleranceMs and maxBodyBytes must be positive numbers.");
  const { schemas } = options;
  checkSchemaOptions(options);
  if (schemas !== undefined && (format === "template" || format === "thin"))
    throw new TypeError(`Leave out schemas, because the format "${format}" does not carry the event's data.`);
  const keys = await Promise.all([secret].flat().map(importKey));
  if (keys.length === 0) throw new TypeError("secret must not be an empty list.");

  const headers = readHeaders(request);
  const signed = readSigned(headers, toleranceMs);
  const body = await readBody(request, maxBodyBytes);
  await checkSignature(signed, body, keys);
  if (format === "template") return { webhookId: signed.id, data: readTemplateOutput(body) };
  const event = { webhookId: signed.id, ...readEvent(headers, body, format === "binary") };
  if (schemas === undefined) return event;
  // Loaded here, so that a receiver without schemas loads no other package.
  const { parseData, requireFit } = await import("./schemas/data.ts");
  return requireFit(parseData(event, options));
}
