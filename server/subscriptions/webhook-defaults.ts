import { clone, create, equals, fromJsonString } from "@bufbuild/protobuf";

import { readExtraScheme } from "#destinations/webhook/extra-signature.ts";
import { readFormat, readUserAgent } from "#destinations/webhook/message.ts";
import {
  ExtraSignatureSchema,
  Signature,
  type Subscription,
  type Webhook,
  WebhookFormat,
  WebhookSchema,
} from "#gen/weir/v1/subscription_pb.ts";
import { type Config, ConfigError } from "#runtime/config.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";

const ANY_TENANT = "example";

/**
 * Reads WEIR_TENANT_WEBHOOK_DEFAULTS, and checks it as a tenant's webhook is checked. Without it, no field is set.
 *
 * @throws ConfigError
 */
export function loadWebhookDefaults(config: Pick<Config, "tenants">): Webhook {
  const defaults = parse(config.tenants.webhookDefaults ?? "{}");
  if (!equals(WebhookSchema, defaults, defaultableFieldsOf(defaults)))
    throw invalid(["may have only format, template, extra_signature.scheme, event_headers and user_agent"]);
  const fields = createRequestFields();
  const { check } = fields.within("webhook");
  readFormat(defaults, ANY_TENANT, check);
  readExtraScheme(defaults, ANY_TENANT, check);
  readUserAgent(defaults, check);
  const result = fields.result(() => defaults);
  if (result.ok) return result.value;
  throw invalid(
    result.violations.map(
      ({ field, description }) => `has an invalid ${field.replace("webhook.", "")}: ${description}`,
    ),
  );
}

/** The part of a webhook that can have a default. It has no secret. */
export function defaultableFieldsOf(webhook: Webhook): Webhook {
  const { format, template, extraSignature, eventHeaders, userAgent } = webhook;
  const scheme = extraSignature?.scheme;
  return create(WebhookSchema, {
    format,
    template,
    eventHeaders,
    userAgent,
    ...(scheme && { extraSignature: { scheme } }),
  });
}

/**
 * Applies {@link withDefaults} to a new subscription, if it is a webhook.
 *
 * @param defaults undefined for the operator's own. That only clears a `defaultedFields` that the caller sent.
 */
export function fillDefaults(
  subscription: Subscription,
  defaults: Webhook = create(WebhookSchema),
): Subscription {
  const { destination } = subscription;
  if (destination.case !== "webhook") return subscription;
  return {
    ...subscription,
    destination: { case: "webhook", value: withDefaults(destination.value, defaults) },
  };
}

/** Fills in what a new webhook leaves unset, and lists that in `defaultedFields`. */
export function withDefaults(given: Webhook, defaults: Webhook): Webhook {
  const webhook = clone(WebhookSchema, given);
  const filled: string[] = [];
  if (!webhook.format && defaults.format) {
    webhook.format = defaults.format;
    filled.push("format");
  }
  if (webhook.format === WebhookFormat.TEMPLATE && !webhook.template && defaults.template) {
    webhook.template = defaults.template;
    filled.push("template");
  }

  const { scheme, secret = "" } = webhook.extraSignature ?? {};
  // Ed25519 has no signing secret for an HMAC to use.
  const hasSecret = secret !== "" || webhook.signature !== Signature.ED25519;
  if (scheme === undefined && hasSecret && defaults.extraSignature) {
    webhook.extraSignature = create(ExtraSignatureSchema, { ...defaults.extraSignature, secret });
    filled.push("extra_signature");
  }

  const own = new Set(Object.keys(webhook.headers).map((name) => name.toLowerCase()));
  const eventHeaders = Object.entries(defaults.eventHeaders).filter(([name]) => !own.has(name.toLowerCase()));
  if (Object.keys(webhook.eventHeaders).length === 0 && eventHeaders.length > 0) {
    webhook.eventHeaders = Object.fromEntries(eventHeaders);
    filled.push("event_headers");
  }
  if (!webhook.userAgent && defaults.userAgent) {
    webhook.userAgent = defaults.userAgent;
    filled.push("user_agent");
  }
  return { ...webhook, defaultedFields: filled };
}

function parse(json: string): Webhook {
  try {
    return fromJsonString(WebhookSchema, json);
  } catch (error) {
    const example = '{"format": "WEBHOOK_FORMAT_BINARY"}';
    throw invalid([`must be a Webhook message in JSON, such as ${example}: ${(error as Error).message}`]);
  }
}

function invalid(problems: readonly string[]): ConfigError {
  return new ConfigError(problems.map((problem) => ({ name: "WEIR_TENANT_WEBHOOK_DEFAULTS", problem })));
}
