import { createWebhooks } from "#destinations/webhook/index.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";

import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createSampleFinder } from "./sample-events.ts";
import { createSubscriptionService } from "./service.ts";
import { createWebhookSetup } from "./webhook-setup.ts";

/** Creates, changes and tests subscriptions. */
export function subscriptionsFeature({
  config,
  resources,
  adminDatabase,
  adminLimiter,
  storeOn,
  tenantLimits,
}: ServerContext): FeatureParts {
  const webhooks = resources.use(createWebhooks(config.webhooks));
  const service = createSubscriptionService({
    database: adminDatabase,
    withPermit: adminLimiter,
    policyFor: (id) => webhooks.outboundFor(id).policy,
    tenantLimits,
    setup: createWebhookSetup(webhooks),
    findSample: createSampleFinder(adminDatabase, storeOn(adminDatabase), adminLimiter),
  });
  return { rpcServices: [rpcService(SubscriptionService, ["postgresql"], service)] };
}
