import { createDestinations } from "#destinations/index.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";

import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { rejectIfHeld } from "../restores/check.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { createDestinationSetup } from "./destination-setup.ts";
import { createSubscriptionService } from "./service.ts";

/** Creates, changes and tests subscriptions. */
export function subscriptionsFeature(context: ServerContext): FeatureParts {
  const destinations = context.resources.use(createDestinations(context.config.webhooks));
  const checkHold = (): Promise<void> =>
    rejectIfHeld(context.adminDatabase.pool).catch((error: unknown) => {
      throw toReadError(error) ?? error;
    });
  const setup = createDestinationSetup(destinations, checkHold);
  const service = createSubscriptionService(context, destinations, setup);
  return { rpcServices: [rpcService(SubscriptionService, ["postgresql"], service)] };
}
