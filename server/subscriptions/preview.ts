import { create } from "@bufbuild/protobuf";
import { type ServiceImpl } from "@connectrpc/connect";

import { PROVIDERS } from "#core/signatures/providers.ts";
import { formatOf, headersOf, withSecond } from "#core/signatures/scheme.ts";
import { qualifiedId } from "#core/subscriptions/name.ts";
import { createEncoder } from "#core/subscriptions/webhook-content.ts";
import { USER_AGENT } from "#destinations/http-client.ts";
import { readExtraScheme } from "#destinations/webhook/extra-signature.ts";
import { readFormat, readUserAgent } from "#destinations/webhook/message.ts";
import { type SubscriptionService, type Webhook, WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { metered, workOf } from "../tenants/work.ts";
import { readOwner } from "./names.ts";
import { type FindSample } from "./sample-events.ts";
import { defaultableFieldsOf, withDefaults } from "./webhook-defaults.ts";

/**
 * Implements PreviewWebhook.
 *
 * @param defaults those of tenants' new webhooks.
 */
export function createPreviewWebhook(
  findSample: FindSample,
  defaults: Webhook,
): ServiceImpl<typeof SubscriptionService>["previewWebhook"] {
  return async ({ parent, webhook: given = create(WebhookSchema), skipDefaults, ...request }, context) => {
    const { owner } = valueOf(readOwner(context, parent));
    const webhook = owner === undefined || skipDefaults ? given : withDefaults(given, defaults);
    const fields = createRequestFields();
    workOf(context).charge();
    const { check } = fields.within("webhook");
    const scheme = metered(context, () => readExtraScheme(webhook, owner, check));
    const userAgent = readUserAgent(webhook, check) ?? USER_AGENT;
    const encode = metered(context, () => {
      const settings = { ...readFormat(webhook, owner, check), eventHeaders: webhook.eventHeaders };
      fields.throwIfInvalid();
      return valueOf(createEncoder(settings));
    });
    const sample = await findSample(request, qualifiedId(owner, "example"), context);
    const { headers, body } = valueOf(metered(context, () => encode(sample)));
    const hidden = [
      ...headersOf(PROVIDERS.standard.format),
      ...(scheme === undefined
        ? []
        : withSecond(formatOf(scheme))
            .filter(({ onlyWith }) => !onlyWith)
            .flatMap(headersOf)),
      ...Object.keys(webhook.headers),
      ...(webhook.oauth?.tokenUrl ? ["authorization"] : []),
    ];
    return {
      headers: {
        "user-agent": userAgent,
        ...(sample.traceParent !== undefined && owner === undefined && { traceparent: sample.traceParent }),
        ...Object.fromEntries(hidden.map((name) => [name.toLowerCase(), ""])),
        ...Object.fromEntries(headers.map(([name, value]) => [name.toLowerCase(), value])),
      },
      body: Buffer.from(body).toString(),
      webhook: defaultableFieldsOf(webhook),
    };
  };
}
