import { create } from "@bufbuild/protobuf";
import { type ServiceImpl } from "@connectrpc/connect";

import { qualifiedId } from "#core/subscriptions/name.ts";
import { createEncoder } from "#core/subscriptions/webhook-content.ts";
import { createViolationCollector } from "#core/violations.ts";
import { USER_AGENT } from "#destinations/http-client.ts";
import { readFormat } from "#destinations/webhook/message.ts";
import { type SubscriptionService, WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { valueOf } from "../rpc/errors.ts";
import { metered, workOf } from "../tenants/work.ts";
import { readOwner } from "./names.ts";
import { type FindSample } from "./sample-events.ts";
import { fieldChecks } from "./validation.ts";

const SIGNATURE_HEADERS = ["webhook-id", "webhook-timestamp", "webhook-signature"];

/** Implements PreviewWebhook. */
export function createPreviewWebhook(
  findSample: FindSample,
): ServiceImpl<typeof SubscriptionService>["previewWebhook"] {
  return async ({ parent, webhook = create(WebhookSchema), ...request }, context) => {
    const { owner } = valueOf(readOwner(context, parent));
    const violations = createViolationCollector();
    workOf(context).charge();
    const encode = metered(context, () => {
      const format = readFormat(webhook, owner, fieldChecks(violations, "webhook").check);
      return valueOf(createEncoder(valueOf(violations.result(() => format))));
    });
    const sample = await findSample(request, qualifiedId(owner, "example"), context);
    const { headers, body } = valueOf(metered(context, () => encode(sample)));
    const hidden = [
      ...SIGNATURE_HEADERS,
      ...Object.keys(webhook.headers),
      ...(webhook.oauth?.tokenUrl ? ["authorization"] : []),
    ];
    return {
      headers: {
        ...Object.fromEntries(headers),
        "user-agent": USER_AGENT,
        ...(sample.traceParent !== undefined && owner === undefined && { traceparent: sample.traceParent }),
        ...Object.fromEntries(hidden.map((name) => [name.toLowerCase(), ""])),
      },
      body: Buffer.from(body).toString(),
    };
  };
}
