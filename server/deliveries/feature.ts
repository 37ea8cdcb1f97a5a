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
import { createEmptyQueueCache } from "./empty-queue-cache.ts";
import { createRecordMethods } from "./records.ts";

// The server's side of delivery. Most of this folder serves pull clients, and docs/internals/walkthroughs/pull.md
// follows one pull through it. Leases are kept in PostgreSQL, so each call of a client can go to any server.
//
// pull.ts validates a call, and puller.ts runs its transactions, whose SQL is in lib/postgres/deliveries/pull/. A call
// that waits for deliveries holds no connection while it sleeps. The server keeps four things in memory:
//
// - Which queue a subscription's name refers to (pull-queues.ts).
// - Which calls are waiting, so that a notification can wake the first of them (pull-waiters.ts).
// - Until when a queue has nothing due, so that a wait can begin without a transaction (empty-queue-cache.ts).
// - Which consumers have called, so that a pull needs no write to record that (consumers.ts).
//
// In `weir serve`, the transaction that stores an event can lease its delivery to a waiting call. This is a "handover"
// (handovers.ts, shared-pulls.ts). Between two calls of a client, a "kept wait" takes the place of the call. If the delivery
// does not reach the client, lost-waits.ts releases it.
//
// The rest is for every kind of subscription: records.ts shows and repairs deliveries, explain.ts says why an event has
// none, and monitor.ts reports the state of delivery in gauges and /readyz.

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
  const { emptyQueues = createEmptyQueueCache(), handovers } = context.pulls ?? {};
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
        waiters: resources.use(createPullWaiters(adminDatabase.listener, emptyQueues)),
        emptyQueues,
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
