import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { formatChildName, ownerOf } from "#core/subscriptions/name.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import { type DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { truncateText } from "#postgres/db/text.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { acknowledge, extend, pull, type Pulled, type PullLease } from "#postgres/deliveries/pull.ts";
import { MAX_TEXT_BYTES } from "#postgres/deliveries/transitions.ts";
import { type LockedQueue } from "#postgres/subscriptions/queue.ts";
import { wakeQueues } from "#postgres/subscriptions/wakeups.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { lockSubscription } from "#postgres/subscriptions/store.ts";
import { requireScope, tenantIdOf } from "../auth/auth.ts";
import { createHoldCheck } from "../restores/check.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { readDuration } from "../rpc/durations.ts";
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

type Methods = "pullDeliveries" | "ackDeliveries" | "nackDeliveries" | "extendLeases";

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
    count: number,
    context: HandlerContext,
  ): Promise<Pulled & { key: number; leaseMs: number }> {
    return withPullQueue(ref, context, async (locked, { leaseMs }) => {
      await rejectIfHeld(locked.tx);
      const { key, state } = locked.subscription;
      workOf(context).charge();
      const pulled =
        state === "ACTIVE" ? await pull(locked, store, count, leaseMs) : { leased: [], nextDueMs: undefined };
      const redeliveries = pulled.leased.filter((each) => each.state === "RETRYING").length;
      workOf(context).record({ bytes: redeliveries * REDELIVERY_BYTES });
      // A lease that reaches nobody would cost the delivery an attempt.
      context.signal.throwIfAborted();
      return { ...pulled, key, leaseMs };
    });
  }

  async function pullOrWait(ref: SubscriptionRef, count: number, waitMs: number, context: HandlerContext) {
    const started = performance.now();
    const limitMs = (context.timeoutMs() ?? Infinity) - DEADLINE_MARGIN_MS;
    const remaining = (ms: number): number => started + Math.min(ms, limitMs) - performance.now();
    const pullUntilClear = async () => {
      for (;;) {
        const pulled = await pullOnce(ref, count, context);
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
    async pullDeliveries({ subscription, maxCount, wait }, context) {
      const ref = allowedRef(subscription, context);
      const violations = createViolationCollector();
      if (maxCount < 0)
        violations.add("max_count", "INVALID_REQUEST", `Use 1 to ${MAX_COUNT}, or 0 for ${DEFAULT_COUNT}.`);
      const waitMs = readDuration(wait, "wait", { min: 0, max: MAX_WAIT_MS }, violations) ?? 0;
      const count = valueOf(violations.result(() => Math.min(maxCount || DEFAULT_COUNT, MAX_COUNT)));
      const { leased, leaseMs } = await pullOrWait(ref, count, waitMs, context);
      return {
        lease: toDuration(leaseMs),
        deliveries: leased.map((delivery) => ({
          name: formatChildName("deliveries", ref.id, delivery.id),
          ackId: formatAckId(delivery),
          event: shownTo(ref.restriction, toEventMessage(viewOf(delivery.stored), wantsJson(context))),
          attempt: delivery.attemptCount + 1,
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
        const error =
          tenantIdOf(context) === undefined ? request.error : limitError(request.error, leases.length);
        // It is stored with each attempt, and as JSON in each notice.
        workOf(context).charge({ bytes: leases.length * 2 * Buffer.byteLength(JSON.stringify(error)) });
        return acknowledge(locked, store, leases, { outcome: "RETRYABLE", error, delayMs });
      });
    },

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

function limitError(error: string, copies: number): string {
  return truncateText(error, Math.min(MAX_TEXT_BYTES, Math.floor(MAX_TENANT_NACK_BYTES / copies)));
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
