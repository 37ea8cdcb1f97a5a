import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRecoveryMethods } from "../recoveries/methods.ts";
import { setUpPulls } from "./pull/setup.ts";
import { createRecordMethods } from "./records.ts";

// The server's side of delivery. pull/ serves pull clients. The rest is for every kind of subscription: records.ts shows and
// repairs deliveries, explain.ts says why an event has none, and monitor.ts reports the state of delivery in gauges and /readyz.

/** Shows and repairs deliveries, and serves pull clients. */
export function deliveriesFeature(context: ServerContext): FeatureParts {
  const pulls = setUpPulls(context);
  const service = {
    ...createRecordMethods(context, context.storeOn(context.adminDatabase)),
    ...createRecoveryMethods(context, context.storeOn(context.readDatabase)),
    ...pulls.methods,
  };
  return { rpcServices: [rpcService(DeliveryService, ["postgresql"], service)], tasks: pulls.tasks };
}
