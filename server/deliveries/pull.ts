import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { formatChildName, ownerOf } from "#core/subscriptions/name.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import { type DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { acknowledge, extend, type PullLease, release } from "#postgres/deliveries/pull/leases.ts";
import { pull, type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { MAX_TEXT_BYTES } from "#postgres/deliveries/transitions.ts";
import { type LockedQueue } from "#postgres/subscriptions/queue.ts";
import { wakeQueues } from "#postgres/subscriptions/wakeups.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { lockSubscription } from "#postgres/subscriptions/store.ts";
import { requireScope, tenantIdOf } from "../auth/auth.ts";
import { createHoldCheck } from "../restores/check.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { readDuration } from "../rpc/fields/durations.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { shownTo, toDuration, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { wantsJson } from "../search/service.ts";
import { found, wrongDestination } from "../subscriptions/errors.ts";
import { readSubscriptionName } from "../subscriptions/names.ts";
import { RETRY_DELAY_RANGE } from "../subscriptions/retry-policy.ts";
import { LEASE_RANGE } from "../subscriptions/validation.ts";
import { workOf } from "../tenants/work.ts";
import { type PullWaiters } from "./pull-waiters.ts";

export interface PullOptions {
  readonly database: Database;
  readonly store: EventSource;
  readonly withPermit: AdminLimiter;
  readonly waiters: PullWaiters;
  /** Ends the waits when the server stops. */
  readonly stopping: AbortSignal;
}

type Methods =
  | "pullDeliveries"
  | "ackDeliveries"
  | "nackDeliveries"
  | "rejectDeliveries"
  | "releaseDeliveries"
  | "extendLeases";

/** How many deliveries a pull asks for. */
interface Demand {
  readonly count: number;
  readonly prefetchCount: number;
}

const MAX_COUNT = 500;
const DEFAULT_COUNT = 10;
const MAX_WAIT_MS = 30_000;
/** A wait ends this long before the call's deadline, so that leased deliveries still reach the client. */
const DEADLINE_MARGIN_MS = 500;
/** How long a pull that does not wait may spend on parking and coalescing before it finds something. */
const MAX_CLEARING_MS = 2_000;
/** What a tenant's nack may store as errors, in all. Each of its deliveries gets a copy. */
const MAX_TENANT_NACK_BYTES = 128 * 1_024;
/** The failed attempt before a delivery is pulled again, and its new lease. */
const REDELIVERY_BYTES = WRITTEN_BYTES.attempt + WRITTEN_BYTES.delivery;
/** A lease that was not needed, and its end. */
const RELEASE_BYTES = 2 * WRITTEN_BYTES.delivery;

/** The error for a pull or acknowledgement that gets no permit. */
export function pullCapacityReached(): ConnectError {
  const message = "Too many concurrent pulls. Retry later.";
  return toConnectError({ code: Code.Unavailable, reason: "PULL_CAPACITY", message, retryAfterMs: 1_000 });
}

/** The methods of DeliveryService for pull clients. */
export function createPullMethods(options: PullOptions): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  const { database, store, withPermit, waiters, stopping } = options;
  const rejectIfHeld = createHoldCheck();

  function withPullQueue<T>(
    ref: SubscriptionRef,
    context: HandlerContext,
    work: (locked: LockedQueue, destination: PullDestination) => Promise<T>,
  ): Promise<T> {
    return withPermit(context, () =>
      transaction(database, async (tx) => {
        const locked = found(await lockSubscription(tx, ref), ref);
        const { destination } = locked.subscription;
        if (destination.kind !== "pull") throw wrongDestination(ref.id, "pull");
        return work(locked, destination);
      }),
    );
  }

  function pullOnce(
    ref: SubscriptionRef,
    { count, prefetchCount }: Demand,
    context: HandlerContext,
  ): Promise<Pulled & { key: number; leaseMs: number; mayPrefetch: boolean }> {
    return withPullQueue(ref, context, async (locked, { leaseMs, coalesce }) => {
      await rejectIfHeld(locked.tx);
      const { key, state, retry } = locked.subscription;
      // While a delivery waits in a client, it could become too old or be replaced.
      const mayPrefetch = retry.maxAgeMs === undefined && !coalesce;
      const limit = Math.min(count + (mayPrefetch ? prefetchCount : 0), MAX_COUNT);
      workOf(context).charge();
      const pulled =
        state === "ACTIVE" ? await pull(locked, store, limit, leaseMs) : { leased: [], nextDueMs: undefined };
      const redeliveries = pulled.leased.filter((each) => each.state === "RETRYING").length;
      workOf(context).record({ bytes: redeliveries * REDELIVERY_BYTES });
      // A lease that reaches nobody would cost the delivery an attempt.
      context.signal.throwIfAborted();
      return { ...pulled, key, leaseMs, mayPrefetch };
    });
  }

  async function pullOrWait(ref: SubscriptionRef, demand: Demand, waitMs: number, context: HandlerContext) {
    const started = performance.now();
    const limitMs = (context.timeoutMs() ?? Infinity) - DEADLINE_MARGIN_MS;
    const remaining = (ms: number): number => started + Math.min(ms, limitMs) - performance.now();
    const pullUntilClear = async () => {
      for (;;) {
        const pulled = await pullOnce(ref, demand, context);
        if (
          pulled.leased.length > 0 ||
          pulled.nextDueMs !== 0 ||
          remaining(Math.max(waitMs, MAX_CLEARING_MS)) <= 0
        )
          return pulled;
      }
    };
    const first = await pullUntilClear();
    if (first.leased.length > 0 || remaining(waitMs) <= 0) return first;

    using waiter = waiters.join(first.key);
    if (waiter === undefined) throw pullCapacityReached();
    const ended = AbortSignal.any([context.signal, stopping]);
    for (;;) {
      const pulled = await pullUntilClear();
      if (pulled.leased.length > 0 || remaining(waitMs) <= 0) return pulled;
      await waiter.wait(Math.min(remaining(waitMs), pulled.nextDueMs ?? Infinity), ended);
      if (stopping.aborted) return pulled;
    }
  }

  /** Applies `work` to the leases of a request, and reports those that were no longer current. */
  async function withLeases(
    request: { readonly subscription: string; readonly ackIds: readonly string[] },
    violations: ViolationCollector,
    context: HandlerContext,
    work: (
      locked: LockedQueue,
      leases: readonly PullLease[],
      leaseMs: number,
    ) => Promise<readonly PullLease[]>,
  ): Promise<{ expiredAckIds: string[] }> {
    const ref = allowedRef(request.subscription, context);
    const leases = readAckIds(request.ackIds, violations);
    valueOf(violations.result(() => leases));
    const { key, current } = await withPullQueue(ref, context, async (locked, { leaseMs }) => ({
      key: locked.subscription.key,
      current: new Set((await work(locked, leases, leaseMs)).map(formatAckId)),
    }));
    wakeQueues(database, [key]);
    return { expiredAckIds: request.ackIds.filter((ackId) => !current.has(ackId)) };
  }

  return {
    async pullDeliveries({ subscription, maxCount, prefetchCount, wait }, context) {
      const ref = allowedRef(subscription, context);
      const violations = createViolationCollector();
      if (maxCount < 0)
        violations.add("max_count", "INVALID_REQUEST", `Use 1 to ${MAX_COUNT}, or 0 for ${DEFAULT_COUNT}.`);
      if (prefetchCount < 0) violations.add("prefetch_count", "INVALID_REQUEST", `Use 0 to ${MAX_COUNT}.`);
      const waitMs = readDuration(wait, "wait", { min: 0, max: MAX_WAIT_MS }, violations) ?? 0;
      const demand = valueOf(violations.result(() => ({ count: maxCount || DEFAULT_COUNT, prefetchCount })));
      const { leased, leaseMs, mayPrefetch } = await pullOrWait(ref, demand, waitMs, context);
      const showsTraces = ownerOf(ref.id) === undefined;
      return {
        mayPrefetch,
        lease: toDuration(leaseMs),
        deliveries: leased.map((delivery) => ({
          name: formatChildName("deliveries", ref.id, delivery.id),
          ackId: formatAckId(delivery),
          event: shownTo(ref.restriction, toEventMessage(viewOf(delivery.stored), wantsJson(context))),
          attempt: delivery.attemptCount + 1,
          isolated: delivery.isIsolated === true,
          ...(showsTraces && {
            traceParent: delivery.stored.traceParent ?? "",
            traceState: delivery.stored.traceState ?? "",
          }),
        })),
      };
    },

    ackDeliveries: (request, context) =>
      withLeases(request, createViolationCollector(), context, (locked, leases) =>
        acknowledge(locked, store, leases, { outcome: "SUCCEEDED" }),
      ),

    nackDeliveries(request, context) {
      const violations = createViolationCollector();
      const delayMs = readDuration(request.delay, "delay", RETRY_DELAY_RANGE, violations);
      return withLeases(request, violations, context, (locked, leases) => {
        const error = chargeError(request.error, leases.length, context);
        return acknowledge(locked, store, leases, { outcome: "RETRYABLE", error, delayMs });
      });
    },

    rejectDeliveries: (request, context) =>
      withLeases(request, createViolationCollector(), context, (locked, leases) => {
        const error = chargeError(request.error, leases.length, context);
        return acknowledge(locked, store, leases, { outcome: "REJECTED", error });
      }),

    releaseDeliveries: (request, context) =>
      withLeases(request, createViolationCollector(), context, async (locked, leases) => {
        const released = await release(locked, leases);
        // Refusing it would cost the deliveries an attempt, so a tenant that overspends has its next pull refused instead.
        workOf(context).record({ bytes: released.length * RELEASE_BYTES });
        return released;
      }),

    extendLeases(request, context) {
      const violations = createViolationCollector();
      const requestedMs = readDuration(request.lease, "lease", LEASE_RANGE, violations);
      return withLeases(request, violations, context, (locked, leases, leaseMs) => {
        workOf(context).charge({ bytes: leases.length * WRITTEN_BYTES.delivery });
        return extend(locked, leases, requestedMs ?? leaseMs);
      });
    },
  };
}

/** Reads a subscription's name. Throws SCOPE_MISSING, whether or not it exists, if the token is for other ones. */
function allowedRef(name: string, context: HandlerContext): SubscriptionRef {
  const ref = valueOf(readSubscriptionName(context, name, "subscription"));
  requireScope(context, ownerOf(ref.id) === undefined ? `deliveries.pull:${ref.id}` : "deliveries.pull");
  return ref;
}

/** Returns as much of a client's error as may be stored with so many attempts, and charges the caller for that. */
function chargeError(given: string, copies: number, context: HandlerContext): string {
  const maxBytes = Math.min(MAX_TEXT_BYTES, Math.floor(MAX_TENANT_NACK_BYTES / copies));
  const error = tenantIdOf(context) === undefined ? given : truncateText(given, maxBytes);
  // It is stored with each attempt, and as JSON in each notice.
  workOf(context).charge({ bytes: copies * 2 * Buffer.byteLength(JSON.stringify(error)) });
  return error;
}

function formatAckId({ id, leasedAt }: PullLease): string {
  return `${id}-${leasedAt}`;
}

function readAckIds(ackIds: readonly string[], violations: ViolationCollector): readonly PullLease[] {
  if (ackIds.length > MAX_COUNT)
    violations.add("ack_ids", "INVALID_REQUEST", `Send at most ${MAX_COUNT} ack ids at once.`);
  return ackIds.slice(0, MAX_COUNT).flatMap((ackId, index) => {
    const [, id, leasedAt] = /^([1-9]\d{0,17})-([1-9]\d{0,17})$/.exec(ackId) ?? [];
    if (id !== undefined) return { id: BigInt(id), leasedAt: BigInt(leasedAt!) };
    violations.add(
      `ack_ids[${index}]`,
      "INVALID_REQUEST",
      "Invalid ack id. Pass the ack_id of a pulled delivery unchanged.",
    );
    return [];
  });
}
