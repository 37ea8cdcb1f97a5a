import { createDestinations } from "#destinations/index.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";

import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createTenantGate } from "../tenants/version-gate.ts";
import { createDestinationSetup } from "./destination-setup.ts";
import { createSampleFinder } from "./sample-events.ts";
import { createSubscriptionService } from "./service.ts";

/** Creates, changes and tests subscriptions. */
export function subscriptionsFeature(context: ServerContext): FeatureParts {
  const { config, resources, adminDatabase, adminLimiter, storeOn, tenantLimits } = context;
  const destinations = resources.use(createDestinations(config.webhooks));
  const service = createSubscriptionService({
    database: adminDatabase,
    withPermit: adminLimiter,
    outboundFor: destinations.outboundFor,
    tenantLimits,
    passTenantGate: createTenantGate(context),
    setup: createDestinationSetup(destinations),
    findSample: createSampleFinder(adminDatabase, storeOn(adminDatabase), adminLimiter),
  });
  return { rpcServices: [rpcService(SubscriptionService, ["postgresql"], service)] };
}
