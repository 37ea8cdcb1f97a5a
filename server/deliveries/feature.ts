import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { serverPools } from "#postgres/db/budget/pools.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";
import { openPool, type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRecoveryMethods } from "../recoveries/methods.ts";
import { createAdminLimiter } from "../rpc/admin-limiter.ts";
import { requireFeature } from "../rpc/version-gate.ts";
import { createSharedSemaphore } from "../tenants/shares.ts";
import { createFeatureCheck } from "./feature-check.ts";
import { createPullWaiters } from "./pull-waiters.ts";
import { createPullMethods } from "./pull.ts";
import { createPuller, pullCapacityReached } from "./puller.ts";
import { createRecordMethods } from "./records.ts";

const PULL_QUEUE = { queue: 1_000, waitMs: 5_000 };
const SCHEDULING = "a start time, a delay or a postponement";

/** Shows and repairs deliveries, and serves pull clients. */
export function deliveriesFeature(context: ServerContext): FeatureParts {
  const { config, resources, adminDatabase, schema, stopping } = context;
  const pullDatabase = openPool(context, "pull", { settings: PULL_SETTINGS });
  const pulls = createSharedSemaphore(
    { ...PULL_QUEUE, concurrency: serverPools(config).pull.poolSize },
    config.tenants.tenantsOnly,
  );
  const isSchedulingSupported = createFeatureCheck(pullDatabase, SCHEDULING);
  const service = {
    ...createRecordMethods(context, context.storeOn(adminDatabase)),
    ...createRecoveryMethods(context, context.storeOn(context.readDatabase)),
    ...createPullMethods(
      createPuller({
        database: pullDatabase,
        store: context.storeOn(pullDatabase),
        withPermit: createAdminLimiter(pulls, schema, context.eventLog.name, pullCapacityReached),
        waiters: resources.use(createPullWaiters(adminDatabase.listener)),
        stopping,
      }),
      async (call) => {
        if (!(await isSchedulingSupported())) await requireFeature(context, SCHEDULING, call);
      },
    ),
  };
  return { rpcServices: [rpcService(DeliveryService, ["postgresql"], service)] };
}
