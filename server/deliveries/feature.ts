import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { QUEUE_SETTINGS } from "#postgres/deliveries/queue.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRecoveryMethods } from "../recoveries/methods.ts";
import { createAdminLimiter } from "../rpc/admin-limiter.ts";
import { createSemaphore } from "../semaphore.ts";
import { createPullWaiters } from "./pull-waiters.ts";
import { createPullMethods, pullCapacityReached } from "./pull.ts";
import { createRecordMethods } from "./records.ts";

/** Pulls have their own connections, so that busy consumers cannot lock operators out of the admin services. */
const PULL_POOL = { concurrency: 6, queue: 1_000, waitMs: 5_000 };

/** Shows and repairs deliveries, and serves pull clients. */
export function deliveriesFeature(context: ServerContext): FeatureParts {
  const { config, resources, adminDatabase, adminLimiter, schema, stopping } = context;
  const log = context.log.scope("deliveries");
  const pullDatabase = resources.use(
    createDatabase({
      ...config.database,
      poolSize: PULL_POOL.concurrency,
      statementTimeoutMs: config.admin.statementTimeoutMs,
      settings: QUEUE_SETTINGS,
      applicationName: "weir server pull",
      logger: log,
    }),
  );
  const service = {
    ...createRecordMethods(adminDatabase, adminLimiter),
    ...createRecoveryMethods(adminDatabase, adminLimiter),
    ...createPullMethods({
      database: pullDatabase,
      withPermit: createAdminLimiter(createSemaphore(PULL_POOL), schema, pullCapacityReached),
      waiters: resources.use(createPullWaiters(config.database.url, log)),
      stopping,
    }),
  };
  return { rpcServices: [rpcService(DeliveryService, ["postgresql"], service)] };
}
