import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { isQueryTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { type Ack } from "#postgres/deliveries/pull/acks.ts";
import { type PullLease, release } from "#postgres/deliveries/pull/leases.ts";
import { acknowledge, pull, type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { type LockedPullQueue, type PullQueue, withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { saveStop } from "#postgres/subscriptions/consumers.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { wakePulls } from "#postgres/subscriptions/wakeups.ts";
import { DELIVERY_HELD } from "../../restores/check.ts";
import { type AdminLimiter } from "../../rpc/admin-limiter.ts";
import { toConnectError } from "../../rpc/errors.ts";
import { workOf } from "../../tenants/work.ts";
import { type Consumer } from "./consumer-tracker.ts";
import { type EmptyQueueCache } from "./empty-queue-cache.ts";
import { createQueueLookup } from "./queue-lookup.ts";
import { type PullRequest } from "./requests.ts";
import { abandonLongPoll } from "./undelivered-handovers.ts";

/** Runs the transactions of pull clients within the server's limits, and wakes the long polls that wait for their effects. */
export interface PullTransactions {
  /**
   * Waits for a permit to use the database, and calls `work` with the subscription's queue. Call the other methods only
   * inside `work`. If the subscription has been replaced by one of the same name, `work` runs again with the new queue.
   */
  readonly withPermitAndQueue: <T>(
    ref: SubscriptionRef,
    context: HandlerContext,
    work: (queue: PullQueue) => Promise<T>,
  ) => Promise<T>;
  /** Commits the acknowledgements, and pulls once. If the client has gone away by then, it releases the leases and throws. */
  pull(
    queue: PullQueue,
    context: HandlerContext,
    request: PullRequest,
    acks: readonly Ack[],
  ): Promise<Pulled>;
  /** Returns the leases that were still current. */
  acknowledge(queue: PullQueue, acks: readonly Ack[]): Promise<readonly PullLease[]>;
  /** Runs any other change of leases. */
  change<T>(queue: PullQueue, work: (locked: LockedPullQueue, store: EventSource) => Promise<T>): Promise<T>;
  /** Ends a long poll on whichever server has it, and releases its deliveries. */
  abandon(queue: PullQueue, waitId: bigint): Promise<void>;
  /** Checks that the queue still exists. It also saves a consumer's stop, which the consumer will not report again. */
  report(queue: PullQueue, consumer: Consumer, isStopping: boolean): Promise<void>;
}

interface Options {
  readonly database: Database;
  readonly store: EventSource;
  readonly withPermit: AdminLimiter;
  readonly emptyQueues: EmptyQueueCache;
}

/** What pulling a delivery again costs a tenant's write budget: the attempt that failed, and the new lease. */
const REDELIVERY_BYTES = WRITTEN_BYTES.attempt + WRITTEN_BYTES.delivery;

/** The error for a pull or acknowledgement that gets no permit. */
export function pullCapacityReached(): ConnectError {
  const message = "Too many concurrent pulls. Retry later.";
  return toConnectError({ code: Code.Unavailable, reason: "PULL_CAPACITY", message, retryAfterMs: 1_000 });
}

/** The statements of pull clients are short, so one that times out has almost always waited for the queue lock. */
function explainTimeout(error: unknown): never {
  if (!isQueryTimeout(error)) throw error;
  const message =
    "Timed out waiting for the subscription's queue, which is busy with other work. Retry later.";
  throw toConnectError({ code: Code.Unavailable, reason: "QUEUE_BUSY", message, retryAfterMs: 1_000 }, error);
}

export function createPullTransactions({
  database,
  store,
  withPermit,
  emptyQueues,
}: Options): PullTransactions {
  const usePullQueue = createQueueLookup(database);

  function withPermitAndQueue<T>(
    ref: SubscriptionRef,
    context: HandlerContext,
    work: (queue: PullQueue) => Promise<T>,
  ): Promise<T> {
    return withPermit(context, () => usePullQueue(ref, work).catch(explainTimeout));
  }

  function wake({ key }: PullQueue): void {
    wakePulls(database, [key]);
  }

  async function change<T>(
    queue: PullQueue,
    work: (locked: LockedPullQueue, store: EventSource) => Promise<T>,
  ): Promise<T> {
    const result = await withPullQueue(database, queue, (locked) => work(locked, store));
    wake(queue);
    return result;
  }

  async function acknowledgeOnly(queue: PullQueue, acks: readonly Ack[]): Promise<readonly PullLease[]> {
    const { acknowledged, hasUnblocked } = await acknowledge(database, queue, acks);
    if (hasUnblocked) wake(queue);
    return acknowledged;
  }

  async function pullOnce(
    queue: PullQueue,
    context: HandlerContext,
    { demand, holder }: PullRequest,
    acks: readonly Ack[],
  ): Promise<Pulled> {
    let pulled: Pulled;
    try {
      workOf(context).charge();
      pulled = await emptyQueues.refresh(queue, () => pull(database, store, queue, demand, acks, holder));
    } catch (error) {
      // The pull can fail on a tenant's limit or an outage of the event store. Its
      // acknowledgements are still recorded, or the client would have to handle those events again.
      if (acks.length > 0) await acknowledgeOnly(queue, acks);
      throw error;
    }
    if (pulled.isHeld) throw toConnectError(DELIVERY_HELD);
    const { leased, hasUnblocked, nextDueMs, isRateLimited } = pulled;
    if (hasUnblocked && (nextDueMs === 0 || isRateLimited)) wake(queue);
    workOf(context).record({
      bytes: leased.filter(({ state }) => state === "RETRYING").length * REDELIVERY_BYTES,
    });
    // A lease that reaches nobody would cost the delivery an attempt.
    if (context.signal.aborted && leased.length > 0) await change(queue, (locked) => release(locked, leased));
    context.signal.throwIfAborted();
    return pulled;
  }

  return {
    withPermitAndQueue,
    pull: pullOnce,
    acknowledge: acknowledgeOnly,
    change,
    abandon: (queue, waitId) => abandonLongPoll(database, { queue, waitId }),
    report: (queue, consumer, isStopping) =>
      withPullQueue(database, queue, async ({ tx }) => {
        if (isStopping) saveStop(tx, queue.key, consumer);
      }),
  };
}
