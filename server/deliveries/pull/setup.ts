import { setTimeout as sleep } from "node:timers/promises";
import { serverPools } from "#postgres/db/budget/pools.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";
import { expireConsumers, hasSilentConsumers, saveConsumers } from "#postgres/subscriptions/consumers.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { openPool, type ServerContext } from "../../context.ts";
import { createAdminLimiter } from "../../rpc/admin-limiter.ts";
import { createSharedSemaphore } from "../../tenants/shares.ts";
import { type ConsumerTracker, createConsumerTracker } from "./consumer-tracker.ts";
import { createEmptyQueueCache } from "./empty-queue-cache.ts";
import { createPullMethods } from "./methods.ts";
import { createPullTransactions, pullCapacityReached } from "./transactions.ts";
import { createReleaseTask } from "./undelivered-handovers.ts";
import { createPullWakeups } from "./wakeups.ts";

// This folder serves pull clients, and docs/internals/decisions/pulls.md gives the reasons for its design. Leases are kept in
// PostgreSQL, so each call of a client can go to any server. A call passes through these files:
//
// - methods.ts has the RPCs, and requests.ts validates and decodes their requests.
// - pull-call.ts answers PullDeliveries. It reads the queue, and a long poll sleeps between reads without holding a connection.
// - long-poll.ts owns the lifetime of one long poll.
// - transactions.ts runs the transactions, whose SQL is in lib/postgres/deliveries/pull/.
//
// Every server keeps four things in memory:
//
// - Which queue a subscription's name refers to (queue-lookup.ts).
// - Which long polls are asleep, so that a notification can wake the first of them (wakeups.ts).
// - Until when a queue has nothing due, so that a long poll can begin without a transaction (empty-queue-cache.ts).
// - Which consumers have called, so that a pull needs no write to record that (consumer-tracker.ts).
//
// In `weir serve`, the persist worker can lease a new delivery to a long poll, in the transaction that stores the event. This
// is a "handover". The worker finds the long poll in handovers.ts, through shared-with-workers.ts. If the delivery does not
// reach the client, undelivered-handovers.ts releases it. Both files keep their lists in memory, but each lease is saved with its
// long poll's id, so after a crash any server can release it.

const PULL_QUEUE = { queue: 1_000, waitMs: 5_000 };
const LAST_SAVE_MS = 1_000;

/** Sets up the methods for pull clients, and the background tasks that they need. */
export function setUpPulls(context: ServerContext): {
  methods: ReturnType<typeof createPullMethods>;
  tasks: Service[];
} {
  const { config, resources, adminDatabase, schema, stopping } = context;
  const database = openPool(context, "pull", { settings: PULL_SETTINGS });
  const permits = createSharedSemaphore(
    { ...PULL_QUEUE, concurrency: serverPools(config).pull.poolSize },
    config.tenants.tenantsOnly,
  );
  const { consumers, task } = trackConsumers(context);
  const { emptyQueues = createEmptyQueueCache(), handovers } = context.pulls ?? {};
  const tasks = [task];
  if (handovers) tasks.push(createReleaseTask(database, handovers, context.log.scope("deliveries")));
  const transactions = createPullTransactions({
    database,
    store: context.storeOn(database),
    withPermit: createAdminLimiter(permits, schema, context.eventLog.name, pullCapacityReached),
    emptyQueues,
  });
  const wakeups = resources.use(createPullWakeups(adminDatabase.listener, emptyQueues));
  const methods = createPullMethods({ transactions, wakeups, emptyQueues, handovers, consumers, stopping });
  return { methods, tasks };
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
