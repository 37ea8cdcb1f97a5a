import { type HandlerContext } from "@connectrpc/connect";
import { type Ack } from "#postgres/deliveries/pull/acks.ts";
import { type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { callerOf } from "../../auth/auth.ts";
import { type ConsumerTracker } from "./consumer-tracker.ts";
import { type EmptyQueueCache } from "./empty-queue-cache.ts";
import { type Handovers } from "./handovers.ts";
import { type LongPoll, openLongPoll } from "./long-poll.ts";
import { type PullRequest } from "./requests.ts";
import { pullCapacityReached, type PullTransactions } from "./transactions.ts";
import { type PullWakeups, type Waiter } from "./wakeups.ts";

// One call of PullDeliveries, from its first read of the queue to its response.

/** The parts of the server that a call uses. */
export interface PullServer {
  readonly transactions: PullTransactions;
  readonly wakeups: PullWakeups;
  readonly emptyQueues: EmptyQueueCache;
  /** Undefined if the process has no workers. */
  readonly handovers: Handovers | undefined;
  readonly consumers: ConsumerTracker;
  /** Ends the long polls when the server stops. */
  readonly stopping: AbortSignal;
}

/** The result of a call of PullDeliveries. */
export interface PullResult extends Pulled {
  readonly mayHandOver: boolean;
  readonly mayKeepWait: boolean;
  readonly waitKept: boolean;
  /** After a handover, how long the call had lasted before its leases began. Negative if they began before the call. */
  readonly waitedMs?: number;
}

interface Call {
  readonly server: PullServer;
  readonly ref: SubscriptionRef;
  readonly context: HandlerContext;
  readonly request: PullRequest;
  /** By `performance.now()`, like `respondBy`. */
  readonly startedAt: number;
  /** The latest time at which the response can still be of use. */
  readonly respondBy: number;
  /** What to clean up when the call ends, whether it succeeds or fails. */
  readonly resources: DisposableStack;
}

/** How a call has begun. */
interface Start {
  /** Absent for a pull, and if the server has too many long polls. */
  readonly waiting?: { readonly poll: LongPoll; readonly waiter: Waiter };
  /** The call tried to resume a kept long poll that this server does not have. */
  readonly hasFailedToResume?: boolean;
}

/** A long poll ends this long before the call's deadline, so that leased deliveries still reach the client. */
const DEADLINE_MARGIN_MS = 500;
/** A long poll ends this long before its token expires, so that a consumer can renew the token without seeing an error. */
const EXPIRY_MARGIN_MS = 1_500;
/** How long a pull that does not wait may spend on parking and coalescing before it finds something. */
const MAX_CLEARING_MS = 2_000;

/** Commits the request's acknowledgements, and then reads the queue until it finds deliveries or the wait is over. */
export async function answerPull(
  server: PullServer,
  ref: SubscriptionRef,
  context: HandlerContext,
  request: PullRequest,
): Promise<PullResult> {
  using resources = new DisposableStack();
  const startedAt = performance.now();
  const call: Call = { server, ref, context, request, startedAt, respondBy: deadlineOf(context), resources };

  const { queue, start, first } = await server.transactions.withPermitAndQueue(
    ref,
    context,
    async (found) => {
      noteConsumer(call, found);
      return { queue: found, start: await begin(call, found), first: await read(call, found, request.acks) };
    },
  );
  const last = await readUntilDone(call, start, first);
  const pulled = await addHandover(call, start, { ...last, acknowledged: first.acknowledged });

  const mayHandOver = server.handovers !== undefined && last.handover !== undefined;
  const mayKeepWait = mayHandOver && !start.hasFailedToResume;
  const waitKept = mayKeepWait && keepNextLongPoll(call, queue, pulled);
  return { ...pulled, mayHandOver, mayKeepWait, waitKept };
}

function deadlineOf(context: HandlerContext): number {
  const callMs = (context.timeoutMs() ?? Infinity) - DEADLINE_MARGIN_MS;
  const tokenMs = callerOf(context).expiresAt - Date.now() - EXPIRY_MARGIN_MS;
  return performance.now() + Math.min(callMs, tokenMs);
}

/** The time until the call has lasted `ms`, or until it must respond if that comes first. */
function remainingMs({ startedAt, respondBy }: Call, ms: number): number {
  return Math.min(startedAt + ms, respondBy) - performance.now();
}

function noteConsumer({ server, context, request, resources }: Call, { key }: PullQueue): void {
  const { consumer } = request;
  server.consumers.note(key, consumer);
  // A consumer that is killed during a long poll was alive until then, so one that started meanwhile is not its successor.
  // Without an instance, a long poll that breaks off after a stop would look like a restart.
  resources.defer(() => {
    if (context.signal.aborted && consumer.instance !== "") server.consumers.note(key, consumer);
  });
}

/** Abandons the earlier long poll that the request names, and starts the request's own. It must come before any read. */
async function begin({ server, context, request, resources }: Call, queue: PullQueue): Promise<Start> {
  const { transactions, wakeups, handovers } = server;
  const { demand, room, holder } = request;
  const waiter =
    request.waitMs > 0 ? resources.use(wakeups.join(queue.key, demand.isWaitOnly === true)) : undefined;

  /** The long poll accepts handovers if it has an id. */
  function open(waitId?: bigint): Start {
    if (waiter === undefined) return {};
    const polling = { room, signal: context.signal, wakeup: waiter };
    const poll = waitId === undefined ? undefined : handovers?.open({ queue, waitId, holder }, polling);
    return { waiting: { poll: resources.use(poll ?? openLongPoll(polling)), waiter } };
  }

  if (request.kind === "resumed long poll") {
    const { waitId } = request;
    if (waiter && handovers?.isKept({ queue, waitId, holder })) return open(waitId);
    // It has expired, or another server keeps it. Its deliveries go back to the queue, where the call can find them.
    await transactions.abandon(queue, waitId);
    return { ...open(), hasFailedToResume: true };
  }
  if (request.abandonedWaitId !== undefined) await transactions.abandon(queue, request.abandonedWaitId);
  if (request.kind === "pull") return {};
  return open(request.kind === "long poll with handover" ? request.waitId : undefined);
}

async function read(call: Call, queue: PullQueue, acks: readonly Ack[]): Promise<Pulled> {
  const { server, context, request } = call;
  // A call that cannot wait any longer reads the queue, because a notification may still be on its way.
  const mayUseCache = request.demand.isWaitOnly && acks.length === 0 && remainingMs(call, request.waitMs) > 0;
  const cached = mayUseCache ? server.emptyQueues.get(queue.key) : undefined;
  return cached ?? server.transactions.pull(queue, context, request, acks);
}

/** Sleeps and reads in turn, and returns the last read. A read that only cleared the queue is repeated without a sleep. */
async function readUntilDone(call: Call, { waiting }: Start, first: Pulled): Promise<Pulled> {
  const { server, ref, context } = call;
  const { waitMs } = call.request;
  const isDone = ({ hasFound, nextDueMs }: Pulled): boolean =>
    hasFound || remainingMs(call, nextDueMs === 0 ? Math.max(waitMs, MAX_CLEARING_MS) : waitMs) <= 0;

  let pulled = first;
  let interrupted: AbortSignal | undefined;
  while (!isDone(pulled)) {
    if (pulled.nextDueMs > 0) {
      if (waiting === undefined) throw pullCapacityReached();
      // If all long polls woke when the rate allows the next lease, all but one would read the queue in vain.
      const dueMs = pulled.isRateLimited && !waiting.waiter.isFirst() ? Infinity : pulled.nextDueMs;
      interrupted ??= AbortSignal.any([context.signal, server.stopping]);
      await waiting.poll.sleep(Math.min(remainingMs(call, waitMs), dueMs), interrupted);
      if (server.stopping.aborted || waiting.poll.mustRespond()) break;
    }
    pulled = await server.transactions.withPermitAndQueue(ref, context, (queue) => read(call, queue, []));
  }
  return pulled;
}

/** Finishes the call's long poll, and adds the deliveries that the persist worker has leased to it. */
async function addHandover(
  { startedAt }: Call,
  { waiting }: Start,
  pulled: Pulled,
): Promise<Pulled & Pick<PullResult, "waitedMs">> {
  if (waiting === undefined) return pulled;
  const wasCutShort = waiting.poll.mustRespond();
  const handedOver = await waiting.poll.finish();
  // The long poll was abandoned, or its handover failed or could not be passed on. Whatever was leased to it is being
  // released, so the response gets `more_due`.
  if (handedOver === undefined) return wasCutShort ? { ...pulled, nextDueMs: 0 } : pulled;
  const { leased, leaseMs, isMoreDue, reservedAt } = handedOver;
  const nextDueMs = isMoreDue ? 0 : pulled.nextDueMs;
  return { ...pulled, leased, leaseMs, nextDueMs, waitedMs: Math.floor(reservedAt - startedAt) };
}

/** Starts the client's next long poll if the client is about to make that call and has room left. Returns whether it did. */
function keepNextLongPoll({ server, context, request }: Call, queue: PullQueue, pulled: Pulled): boolean {
  const { nextWaitId, holder, room } = request;
  const { leased, acknowledged, nextDueMs, mayDelayAcks } = pulled;
  const hasTraffic = leased.length + acknowledged.length > 0;
  const willWait = nextDueMs > 0 && mayDelayAcks && leased.length < room;
  if (nextWaitId === undefined || !hasTraffic || !willWait) return false;
  if (context.signal.aborted || server.stopping.aborted) return false;
  // A call without an id missed any event that was stored during its read. Another pull gets that event sooner than a long poll.
  const terms = "waitId" in request ? pulled.handover : server.emptyQueues.handoverTerms(queue.key);
  if (terms === undefined) return false;
  server.handovers?.keep({ queue, waitId: nextWaitId, holder }, room - leased.length, terms);
  return true;
}
