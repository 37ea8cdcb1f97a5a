import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { formatChildName, ownerOf } from "#core/subscriptions/name.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { type DeliveryService, type PulledDelivery } from "#gen/weir/v1/delivery_pb.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import {
  backOff,
  extend,
  fail,
  postpone,
  type PullLease,
  release,
} from "#postgres/deliveries/pull/leases.ts";
import { type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { handsOut, type LockedPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { MAX_TEXT_BYTES } from "#postgres/deliveries/transitions.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { requireScope, tenantIdOf } from "../../auth/auth.ts";
import { valueOf } from "../../rpc/errors.ts";
import { createRequestFields, type RequestFields } from "../../rpc/fields/fields.ts";
import { shownTo, toDuration, toEventMessage, viewOf } from "../../rpc/mappers.ts";
import { wantsJson } from "../../search/service.ts";
import { readSubscriptionName } from "../../subscriptions/names.ts";
import { RETRY_DELAY_RANGE } from "../../subscriptions/retry-policy.ts";
import { LEASE_RANGE } from "../../subscriptions/pull-destination.ts";
import { workOf } from "../../tenants/work.ts";
import { answerPull, type PullServer } from "./pull-call.ts";
import {
  formatAckId,
  readAbandonedWaitId,
  readAckIds,
  readAcks,
  readBackoff,
  readConsumer,
  readDueTime,
  readPull,
} from "./requests.ts";

type Methods =
  | "pullDeliveries"
  | "ackDeliveries"
  | "nackDeliveries"
  | "rejectDeliveries"
  | "releaseDeliveries"
  | "reportConsumer"
  | "extendLeases";

/** What a tenant's nack may store as errors, in all. Each of its deliveries gets a copy. */
const MAX_TENANT_NACK_BYTES = 128 * 1_024;
/** What a release costs a tenant's write budget: two versions of the delivery's row, one for the lease and one for the release. */
const RELEASE_BYTES = 2 * WRITTEN_BYTES.delivery;

/** The methods of DeliveryService for pull clients. */
export function createPullMethods(server: PullServer): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  const { transactions, consumers } = server;
  const { withPermitAndQueue } = transactions;

  /** Applies `work` to the leases of a request, and reports those that were no longer current. */
  async function withLeases(
    request: { readonly subscription: string; readonly ackIds: readonly string[] },
    fields: RequestFields,
    context: HandlerContext,
    work: (
      locked: LockedPullQueue,
      leases: readonly PullLease[],
      store: EventSource,
    ) => Promise<readonly PullLease[]>,
  ): Promise<{ expiredAckIds: string[] }> {
    const ref = allowedRef(request.subscription, context);
    const leases = readAckIds(request.ackIds, fields);
    fields.throwIfInvalid();
    const current = await withPermitAndQueue(ref, context, (queue) =>
      transactions.change(queue, (locked, store) => work(locked, leases, store)),
    );
    return { expiredAckIds: without(request.ackIds, current) };
  }

  return {
    async pullDeliveries(request, context) {
      const ref = allowedRef(request.subscription, context);
      const pulled = await answerPull(server, ref, context, readPull(request, ref, context));
      const { acknowledged, leased, leaseMs, mayPrefetch, mayDelayAcks, mayHandOver, nextDueMs, waitedMs } =
        pulled;
      const isJson = wantsJson(context);
      return {
        mayPrefetch,
        mayDelayAcks,
        mayHandOver,
        mayKeepWait: pulled.mayKeepWait,
        waitKept: pulled.waitKept,
        ...(waitedMs !== undefined && { waited: durationFromMs(waitedMs) }),
        expiredAckIds: without(request.ackIds, acknowledged),
        moreDue: nextDueMs === 0,
        rateLimited: nextDueMs > 0 && pulled.isRateLimited,
        lease: toDuration(leaseMs),
        deliveries: leased.map((delivery) => toPulledDelivery(delivery, ref, isJson)),
      };
    },

    async ackDeliveries({ subscription, ackIds, skippedAckIds }, context) {
      const ref = allowedRef(subscription, context);
      const fields = createRequestFields();
      const leases = readAcks(ackIds, skippedAckIds, fields);
      fields.throwIfInvalid();
      const current = await withPermitAndQueue(ref, context, (queue) =>
        transactions.acknowledge(queue, leases),
      );
      return { expiredAckIds: without(ackIds, current) };
    },

    nackDeliveries(request, context) {
      const fields = createRequestFields();
      const delayMs = fields.duration("delay", request.delay, RETRY_DELAY_RANGE);
      return withLeases(request, fields, context, (locked, leases, store) => {
        const error = chargeError(request.error, leases.length, context);
        return fail(locked, store, leases, { outcome: "RETRYABLE", error, delayMs });
      });
    },

    rejectDeliveries: (request, context) =>
      withLeases(request, createRequestFields(), context, (locked, leases, store) => {
        const error = chargeError(request.error, leases.length, context);
        return fail(locked, store, leases, { outcome: "REJECTED", error });
      }),

    async releaseDeliveries(request, context) {
      const dueAt = readDueTime(request, allowedRef(request.subscription, context));
      const fields = createRequestFields();
      const backoffMs = readBackoff(request, fields);
      return withLeases(request, fields, context, async (locked, leases, store) => {
        if (dueAt !== undefined) return postpone(locked, store, leases, dueAt);
        const released = await (backoffMs > 0
          ? backOff(locked, store, leases, backoffMs)
          : release(locked, leases));
        // `record` never refuses, unlike `charge`. A refused release would let the leases expire, which costs
        // each delivery an attempt. A tenant that has overspent has its next pull refused instead.
        workOf(context).record({ bytes: released.length * RELEASE_BYTES });
        return released;
      });
    },

    async reportConsumer(request, context) {
      const ref = allowedRef(request.subscription, context);
      const fields = createRequestFields();
      const consumer = readConsumer(request, context, fields);
      fields.throwIfInvalid();
      await withPermitAndQueue(ref, context, (queue) => {
        consumers.note(queue.key, consumer, request.stopped);
        return transactions.report(queue, consumer, request.stopped);
      });
      const waitId = readAbandonedWaitId(request, ref);
      if (waitId !== undefined)
        await withPermitAndQueue(ref, context, (queue) => transactions.abandon(queue, waitId));
      return {};
    },

    async extendLeases(request, context) {
      const fields = createRequestFields();
      const requestedMs = fields.duration("lease", request.lease, LEASE_RANGE);
      let cancellingAckIds: string[] = [];
      let paused = false;
      const { expiredAckIds } = await withLeases(request, fields, context, async (locked, leases) => {
        workOf(context).charge({ bytes: leases.length * WRITTEN_BYTES.delivery });
        const extended = await extend(locked, leases, requestedMs ?? locked.subscription.destination.leaseMs);
        cancellingAckIds = extended.filter(({ isCancelling }) => isCancelling).map(formatAckId);
        paused = !handsOut(locked.subscription);
        return extended;
      });
      return { expiredAckIds, cancellingAckIds, paused };
    },
  };
}

/** Returns a complete message, which Connect sends without copying it first. */
function toPulledDelivery(delivery: LeasedDelivery, ref: SubscriptionRef, isJson: boolean): PulledDelivery {
  const { stored } = delivery;
  const showsTraces = ownerOf(ref.id) === undefined;
  return {
    $typeName: "weir.v1.PulledDelivery",
    name: formatChildName("deliveries", ref.id, delivery.id),
    ackId: formatAckId(delivery),
    event: shownTo(ref.restriction, toEventMessage(viewOf(stored), isJson)),
    attempt: delivery.attemptCount + 1,
    lastAttempt: delivery.isLastAttempt,
    isolated: delivery.isIsolated,
    continuesRun: delivery.continuesRun,
    group: delivery.group ?? "",
    traceParent: showsTraces ? (stored.traceParent ?? "") : "",
    traceState: showsTraces ? (stored.traceState ?? "") : "",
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

function without(ackIds: readonly string[], leases: readonly PullLease[]): string[] {
  const omitted = new Set(leases.map(formatAckId));
  return ackIds.filter((ackId) => !omitted.has(ackId));
}
