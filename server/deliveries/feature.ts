import { setTimeout as sleep } from "node:timers/promises";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { serverPools } from "#postgres/db/budget/pools.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";
import { expireConsumers, hasSilentConsumers, saveConsumers } from "#postgres/subscriptions/consumers.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { openPool, type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRecoveryMethods } from "../recoveries/methods.ts";
import { createAdminLimiter } from "../rpc/admin-limiter.ts";
import { createSharedSemaphore } from "../tenants/shares.ts";
import { type ConsumerTracker, createConsumerTracker } from "./consumers.ts";
import { createLostWaitsTask } from "./lost-waits.ts";
import { createPullWaiters } from "./pull-waiters.ts";
import { createPullMethods } from "./pull.ts";
import { createPuller, pullCapacityReached } from "./puller.ts";
import { createQueueMemory } from "./queue-memory.ts";
import { createRecordMethods } from "./records.ts";

const PULL_QUEUE = { queue: 1_000, waitMs: 5_000 };
const LAST_SAVE_MS = 1_000;

/** Shows and repairs deliveries, and serves pull clients. */
export function deliveriesFeature(context: ServerContext): FeatureParts {
  const { config, resources, adminDatabase, schema, stopping } = context;
  const pullDatabase = openPool(context, "pull", { settings: PULL_SETTINGS });
  const pulls = createSharedSemaphore(
    { ...PULL_QUEUE, concurrency: serverPools(config).pull.poolSize },
    config.tenants.tenantsOnly,
  );
  const { consumers, task } = trackConsumers(context);
  const { memory = createQueueMemory(), handovers } = context.pulls ?? {};
  const tasks = [task];
  if (handovers) tasks.push(createLostWaitsTask(pullDatabase, handovers, context.log.scope("deliveries")));
  const service = {
    ...createRecordMethods(context, context.storeOn(adminDatabase)),
    ...createRecoveryMethods(context, context.storeOn(context.readDatabase)),
    ...createPullMethods(
      createPuller({
        database: pullDatabase,
        store: context.storeOn(pullDatabase),
        withPermit: createAdminLimiter(pulls, schema, context.eventLog.name, pullCapacityReached),
        waiters: resources.use(createPullWaiters(adminDatabase.listener, memory)),
        memory,
        handovers,
        consumers,
        stopping,
      }),
    ),
  };
  return { rpcServices: [rpcService(DeliveryService, ["postgresql"], service)], tasks };
}

function trackConsumers({ queueDatabase: database, config, log }: ServerContext): {
  consumers: ConsumerTracker;
  task: Service;
} {
  const consumers = createConsumerTracker({
    save: (activity) => saveConsumers(database, activity),
    // A tenants-only server expires no consumers. It cannot tell whether the servers that the operator's consumers call are down.
    hasSilent: async () => !config.tenants.tenantsOnly && (await hasSilentConsumers(database)),
    expire: () => expireConsumers(database),
  });
  const steps = createPeriodicTask("Tracking consumers", 1_000, log.scope("deliveries"), () =>
    consumers.step(),
  );

  async function run(signal: AbortSignal): Promise<void> {
    await steps.run(signal);
    // A consumer may have stopped in the last second. Saving that must not hold up the shutdown during an outage.
    await Promise.race([consumers.flush().catch(() => {}), sleep(LAST_SAVE_MS, undefined, { ref: false })]);
  }
  return { consumers, task: { name: "consumers", ready: Promise.resolve(), run } };
}
