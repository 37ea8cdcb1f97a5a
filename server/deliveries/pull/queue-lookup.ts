import { type Database } from "#postgres/db/pool.ts";
import { findPullQueue, type PullQueue, QueueGoneError } from "#postgres/deliveries/pull/queue.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { found, wrongDestination } from "../../subscriptions/errors.ts";

/**
 * Calls `work` with the queue of a pull subscription, and again if that subscription has been replaced by one of the same name.
 *
 * @throws ConnectError SUBSCRIPTION_NOT_FOUND or WRONG_DESTINATION.
 */
export type UsePullQueue = <T>(ref: SubscriptionRef, work: (queue: PullQueue) => Promise<T>) => Promise<T>;

/** Beyond this many, the oldest is forgotten, and its next call takes one more round trip. */
const MAX_REMEMBERED = 20_000;

/** Creates the function that finds a subscription's queue by its name. It caches what it has found. */
export function createQueueLookup(database: Database): UsePullQueue {
  const queues = new Map<string, PullQueue>();

  async function lookUp(ref: SubscriptionRef, name: string): Promise<PullQueue> {
    const queue = found(await findPullQueue(database, ref), ref);
    if (queue === "not pulled") throw wrongDestination(ref.id, "pull");
    if (queues.size >= MAX_REMEMBERED) queues.delete(queues.keys().next().value!);
    queues.set(name, queue);
    return queue;
  }

  return async (ref, work) => {
    // With the caller's tenant, so that nobody gets a queue that only another caller was allowed to look up.
    const name = JSON.stringify([ref.restriction.tenant, ref.id]);
    for (;;) {
      try {
        return await work(queues.get(name) ?? (await lookUp(ref, name)));
      } catch (error) {
        if (!(error instanceof QueueGoneError)) throw error;
        queues.delete(name);
      }
    }
  };
}
