import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { isQueryTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { type Demand } from "#postgres/deliveries/pull/read-queue.ts";
import { type Ack } from "#postgres/deliveries/pull/acks.ts";
import { type PullLease, release } from "#postgres/deliveries/pull/leases.ts";
import { acknowledge, pull, type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { type LockedPullQueue, type PullQueue, withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { saveStop } from "#postgres/subscriptions/consumers.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { wakePulls } from "#postgres/subscriptions/wakeups.ts";
import { callerOf } from "../auth/auth.ts";
import { DELIVERY_HELD } from "../restores/check.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { toConnectError } from "../rpc/errors.ts";
import { workOf } from "../tenants/work.ts";
import { type Consumer, type ConsumerTracker } from "./consumers.ts";
import { type Handovers, type OpenWait } from "./handovers.ts";
import { abandonWait } from "./lost-waits.ts";
import { createPullQueues } from "./pull-queues.ts";
import { type PullWaiters } from "./pull-waiters.ts";
import { type EmptyQueueCache } from "./empty-queue-cache.ts";

export interface PullOptions {
  readonly database: Database;
  readonly store: EventSource;
  readonly withPermit: AdminLimiter;
  readonly waiters: PullWaiters;
  readonly emptyQueues: EmptyQueueCache;
  /** Undefined if the process has no workers. */
  readonly handovers: Handovers | undefined;
  readonly consumers: ConsumerTracker;
  /** Ends the waits when the server stops. */
  readonly stopping: AbortSignal;
}

/** A valid call of PullDeliveries. */
export interface PullRequest {
  readonly demand: Demand;
  readonly acks: readonly Ack[];
  readonly waitMs: number;
  readonly consumer: Consumer;
  /** What its leases keep of the caller, from `formatLeaseholder`. */
  readonly holder: string;
  /** How many deliveries the client can take, including those that it would prefetch. */
  readonly room: number;
  /** Lets storing answer the wait with new deliveries. Like the next two ids, it is 0 if it is absent. */
  readonly waitId: bigint;
  /** Lets the server keep a wait for the client's next call. */
  readonly nextWaitId: bigint;
  /** The wait to abandon first, unless this call resumes it. */
  readonly abandonedWaitId: bigint;
}

/** The result of a call of PullDeliveries. */
interface PullResult extends Pulled {
  readonly mayHandOver: boolean;
  readonly mayKeepWait: boolean;
  readonly waitKept: boolean;
  /** After a handover, how long the call had lasted before its leases began. Negative if they began before the call. */
  readonly waitedMs?: number;
}

/** Runs the transactions of pull clients within the server's limits, and wakes the pulls that wait for their effects. */
export interface Puller {
  /** Commits the acknowledgements, and then pulls until it finds deliveries or the wait is over. */
  pull(ref: SubscriptionRef, context: HandlerContext, request: PullRequest): Promise<PullResult>;
  /** Ends a wait on whichever server has it, and releases its deliveries. */
  abandon(ref: SubscriptionRef, context: HandlerContext, waitId: bigint): Promise<void>;
  /** Returns the leases that were still current. */
  acknowledge(
    ref: SubscriptionRef,
    context: HandlerContext,
    acks: readonly Ack[],
  ): Promise<readonly PullLease[]>;
  /** Notes that a consumer is alive, or that it stops. A stop is committed when this resolves. */
  report(
    ref: SubscriptionRef,
    context: HandlerContext,
    consumer: Consumer,
    isStopping: boolean,
  ): Promise<void>;
  /** Runs any other change of leases. */
  change<T>(
    ref: SubscriptionRef,
    context: HandlerContext,
    work: (locked: LockedPullQueue, store: EventSource) => Promise<T>,
  ): Promise<T>;
}

/** A wait ends this long before the call's deadline, so that leased deliveries still reach the client. */
const DEADLINE_MARGIN_MS = 500;
/** A wait ends this long before its token expires, so that a consumer can renew the token without seeing an error. */
const EXPIRY_MARGIN_MS = 1_500;
/** How long a pull that does not wait may spend on parking and coalescing before it finds something. */
const MAX_CLEARING_MS = 2_000;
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

/** Ends a wait, and adds what storing has leased to it. `started` is when its call began. */
async function addHandover(
  pulled: Pulled,
  open: OpenWait | undefined,
  started: number,
): Promise<Pulled & Pick<PullResult, "waitedMs">> {
  const wasOver = open?.isOver();
  const handedOver = await open?.take();
  // If storing has failed, its retry may already have made a delivery due.
  if (handedOver === undefined) return wasOver ? { ...pulled, nextDueMs: 0 } : pulled;
  const { leased, leaseMs, isMoreDue, reservedAt } = handedOver;
  const nextDueMs = isMoreDue ? 0 : pulled.nextDueMs;
  return { ...pulled, leased, leaseMs, nextDueMs, waitedMs: Math.floor(reservedAt - started) };
}

export function createPuller({
  database,
  store,
  withPermit,
  waiters,
  emptyQueues,
  handovers,
  consumers,
  stopping,
}: PullOptions): Puller {
  const usePullQueue = createPullQueues(database);

  function withQueue<T>(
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
    const result = await withPullQueue(database, queue, [], (locked) => work(locked, store));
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

  async function pullOrWait(
    ref: SubscriptionRef,
    context: HandlerContext,
    request: PullRequest,
  ): Promise<PullResult> {
    const { demand, acks, waitMs, consumer, holder, room, waitId, abandonedWaitId } = request;
    const started = performance.now();
    const limitMs = Math.min(
      (context.timeoutMs() ?? Infinity) - DEADLINE_MARGIN_MS,
      callerOf(context).expiresAt - Date.now() - EXPIRY_MARGIN_MS,
    );
    const remaining = (ms: number): number => started + Math.min(ms, limitMs) - performance.now();
    const isDone = ({ hasFound, nextDueMs }: Pulled): boolean =>
      hasFound || remaining(nextDueMs === 0 ? Math.max(waitMs, MAX_CLEARING_MS) : waitMs) <= 0;

    async function getCachedOrPull(queue: PullQueue, leases: readonly Ack[]): Promise<Pulled> {
      // A call that cannot wait any longer reads the queue, because a notification may still be on its way.
      const mayUseCache = demand.isWaitOnly && leases.length === 0 && remaining(waitMs) > 0;
      return (
        (mayUseCache ? emptyQueues.get(queue.key) : undefined) ?? pullOnce(queue, context, request, leases)
      );
    }

    using resources = new DisposableStack();
    let waiter: ReturnType<PullWaiters["join"]>;
    let open: OpenWait | undefined;
    let hasMissedKeptWait = false;
    const first = await withQueue(ref, context, async (queue) => {
      consumers.note(queue.key, consumer);
      // A consumer that is killed during a wait was alive until then, so one that started meanwhile is not its successor.
      // Without an instance, a wait that breaks off after a stop would look like a restart.
      resources.defer(() => {
        if (context.signal.aborted && consumer.instance !== "") consumers.note(queue.key, consumer);
      });
      if (waitMs > 0) waiter = resources.use(waiters.join(queue.key, demand.isWaitOnly === true));
      const wait = { queue, waitId, holder };
      const resumes = waiter && abandonedWaitId === waitId && handovers?.isKept(wait);
      if (abandonedWaitId !== 0n && !resumes) {
        hasMissedKeptWait = abandonedWaitId === waitId;
        await abandonWait(database, { queue, waitId: abandonedWaitId });
      }
      if (waiter && waitId !== 0n) open = resources.use(handovers?.open(wait, room, context.signal, waiter));
      return { queue, pulled: await getCachedOrPull(queue, acks) };
    });

    let ended: AbortSignal | undefined;
    let { pulled } = first;
    while (!isDone(pulled)) {
      if (pulled.nextDueMs > 0) {
        if (waiter === undefined) throw pullCapacityReached();
        // If all pulls woke when the rate allows the next lease, all but one would read the queue in vain.
        const dueMs = pulled.isRateLimited && !waiter.isFirst() ? Infinity : pulled.nextDueMs;
        ended ??= AbortSignal.any([context.signal, stopping]);
        await waiter.wait(Math.min(remaining(waitMs), dueMs), ended);
        if (stopping.aborted || open?.isOver()) break;
      }
      pulled = await withQueue(ref, context, (queue) => getCachedOrPull(queue, []));
    }
    const mayHandOver = handovers !== undefined && pulled.handover !== undefined;
    const mayKeepWait = mayHandOver && !hasMissedKeptWait;
    const result = await addHandover({ ...pulled, acknowledged: first.pulled.acknowledged }, open, started);
    const waitKept = mayKeepWait && !context.signal.aborted && keepWait(first.queue, request, result);
    return { ...result, mayHandOver, mayKeepWait, waitKept };
  }

  /** Begins the client's next wait if it is about to make that call and has room left. Returns whether it did. */
  function keepWait(
    queue: PullQueue,
    { waitId, nextWaitId, holder, room }: PullRequest,
    pulled: Pulled,
  ): boolean {
    const { leased, acknowledged, nextDueMs, mayDelayAcks } = pulled;
    const hasTraffic = leased.length + acknowledged.length > 0;
    const willWait = nextDueMs > 0 && mayDelayAcks && leased.length < room;
    if (nextWaitId === 0n || !hasTraffic || !willWait || stopping.aborted) return false;
    // If an event was stored during a pull, another pull gets it sooner than a wait.
    const terms = waitId === 0n ? emptyQueues.handoverTerms(queue.key) : pulled.handover;
    if (terms === undefined) return false;
    handovers?.keep({ queue, waitId: nextWaitId, holder }, room - leased.length, terms);
    return true;
  }

  return {
    pull: pullOrWait,
    abandon: (ref, context, waitId) =>
      withQueue(ref, context, (queue) => abandonWait(database, { queue, waitId })),
    acknowledge: (ref, context, acks) => withQueue(ref, context, (queue) => acknowledgeOnly(queue, acks)),
    // The transaction checks that the cached queue still exists. If its subscription was recreated, this runs again with
    // the new one. It also saves a stop, which the consumer will not repeat once it has the response.
    report: (ref, context, consumer, isStopping) =>
      withQueue(ref, context, (queue) => {
        consumers.note(queue.key, consumer, isStopping);
        return withPullQueue(database, queue, [], async ({ tx }) => {
          if (isStopping) saveStop(tx, queue.key, consumer);
        });
      }),
    change: (ref, context, work) => withQueue(ref, context, (queue) => change(queue, work)),
  };
}
