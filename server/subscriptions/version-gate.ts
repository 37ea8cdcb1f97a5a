import { type HandlerContext } from "@connectrpc/connect";

import { isNewerScheme } from "#core/signatures/scheme.ts";
import { type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { hasModifiers } from "#core/subscriptions/template.ts";
import { type GatedFeature } from "#postgres/db/version-gate.ts";

import { type ServerContext } from "../context.ts";
import { requireFeature } from "../rpc/version-gate.ts";

/**
 * Call it before a subscription is stored.
 *
 * @throws ConnectError OLDER_VERSION_RUNNING if a running process would mishandle it.
 */
export type SubscriptionGate = (spec: SubscriptionSpec, call: HandlerContext) => Promise<void>;

/** Creates the gate. It asks the database only about subscriptions that use something new. */
export function createSubscriptionGate(context: ServerContext): SubscriptionGate {
  return async (spec, call) => {
    const feature = newestFeatureOf(spec);
    if (feature !== undefined) await requireFeature(context, feature, call);
  };
}

function newestFeatureOf({ retry, destination }: SubscriptionSpec): GatedFeature | undefined {
  if (retry.maxAgeMs !== undefined) return "a maximum age";
  switch (destination.kind) {
    case "pull":
      return undefined;
    case "sqs":
      return "Amazon SQS";
    case "webhook": {
      const { template, oauth, extraSignature, eventHeaders, userAgent } = destination;
      if (extraSignature && isNewerScheme(extraSignature.scheme))
        return "the newer providers, signature schemes and forwarding";
      if (oauth?.audience || oauth?.resource || (template && hasModifiers(template)))
        return "template modifiers and OAuth audiences";
      return extraSignature || eventHeaders || userAgent ? "extra signatures and event headers" : undefined;
    }
  }
}
