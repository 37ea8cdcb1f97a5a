import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { MAX_BACKOFF_MS } from "#core/deliveries/delivery.ts";
import {
  CONSUMER_TEXT_RULE,
  formatLeaseholder,
  INSTANCE_HEADER,
  isConsumerText,
} from "#core/subscriptions/consumer.ts";
import { formatChildName, ownerOf } from "#core/subscriptions/name.ts";
import { MAX_DELAY_MS } from "#core/subscriptions/subscription.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import {
  type DeliveryService,
  type PullDeliveriesRequest,
  type ReleaseDeliveriesRequest,
} from "#gen/weir/v1/delivery_pb.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { type Ack } from "#postgres/deliveries/pull/acks.ts";
import {
  backOff,
  type DueTime,
  extend,
  fail,
  postpone,
  type PullLease,
  release,
} from "#postgres/deliveries/pull/leases.ts";
import { handsOut, type LockedPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { MAX_TEXT_BYTES } from "#postgres/deliveries/transitions.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { callerOf, requireScope, tenantIdOf } from "../auth/auth.ts";
import { valueOf } from "../rpc/errors.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { shownTo, toDuration, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { wantsJson } from "../search/service.ts";
import { readSubscriptionName } from "../subscriptions/names.ts";
import { RETRY_DELAY_RANGE } from "../subscriptions/retry-policy.ts";
import { LEASE_RANGE } from "../subscriptions/pull-destination.ts";
import { MAX_SKEW_MS } from "../subscriptions/validation.ts";
import { workOf } from "../tenants/work.ts";
import { type Consumer } from "./consumers.ts";
import { type Puller, type PullRequest } from "./puller.ts";

type Methods =
  | "pullDeliveries"
  | "ackDeliveries"
  | "nackDeliveries"
  | "rejectDeliveries"
  | "releaseDeliveries"
  | "reportConsumer"
  | "extendLeases";

const MAX_COUNT = 500;
const DEFAULT_COUNT = 10;
const MAX_WAIT_MS = 30_000;
/** What a tenant's nack may store as errors, in all. Each of its deliveries gets a copy. */
const MAX_TENANT_NACK_BYTES = 128 * 1_024;
/** What a release costs a tenant's write budget: two versions of the delivery's row, one for the lease and one for the release. */
const RELEASE_BYTES = 2 * WRITTEN_BYTES.delivery;

/** The methods of DeliveryService for pull clients. */
export function createPullMethods(puller: Puller): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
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
    const current = await puller.change(ref, context, (locked, store) => work(locked, leases, store));
    return { expiredAckIds: without(request.ackIds, current) };
  }

  return {
    async pullDeliveries(request, context) {
      const ref = allowedRef(request.subscription, context);
      const valid = readPull(request, ref, context);
      const pulled = await puller.pull(ref, context, valid);
      const { acknowledged, leased, leaseMs, mayPrefetch, mayDelayAcks, mayHandOver, nextDueMs, waitedMs } =
        pulled;
      const showsTraces = ownerOf(ref.id) === undefined;
      return {
        mayPrefetch,
        mayDelayAcks,
        mayHandOver,
        mayKeepWait: pulled.mayKeepWait,
        waitKept: pulled.waitKept,
        ...(waitedMs !== undefined && { waited: durationFromMs(waitedMs) }),
        acceptsAcks: true,
        acceptsBackoff: true,
        expiredAckIds: without(request.ackIds, acknowledged),
        moreDue: nextDueMs === 0,
        rateLimited: nextDueMs > 0 && pulled.isRateLimited,
        lease: toDuration(leaseMs),
        deliveries: leased.map((delivery) => ({
          name: formatChildName("deliveries", ref.id, delivery.id),
          ackId: formatAckId(delivery),
          event: shownTo(ref.restriction, toEventMessage(viewOf(delivery.stored), wantsJson(context))),
          attempt: delivery.attemptCount + 1,
          lastAttempt: delivery.isLastAttempt,
          isolated: delivery.isIsolated,
          continuesRun: delivery.continuesRun,
          group: delivery.group ?? "",
          ...(showsTraces && {
            traceParent: delivery.stored.traceParent ?? "",
            traceState: delivery.stored.traceState ?? "",
          }),
        })),
      };
    },

    async ackDeliveries({ subscription, ackIds, skippedAckIds }, context) {
      const ref = allowedRef(subscription, context);
      const fields = createRequestFields();
      const leases = readAcks(ackIds, skippedAckIds, fields);
      fields.throwIfInvalid();
      const current = await puller.acknowledge(ref, context, leases);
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
      await puller.report(ref, context, consumer, request.stopped);
      const waitId = readAbandonedWaitId(request, ref);
      if (waitId !== 0n) await puller.abandon(ref, context, waitId);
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

function readPull(
  request: PullDeliveriesRequest,
  ref: SubscriptionRef,
  context: HandlerContext,
): PullRequest {
  const { maxCount, prefetchCount, acceptsRuns, maxRunLength, waitOnly, waitId, consumerVersion } = request;
  const fields = createRequestFields();
  if (maxCount < 0) fields.check("max_count", `Use 1 to ${MAX_COUNT}, or 0 for ${DEFAULT_COUNT}.`);
  if (prefetchCount < 0) fields.check("prefetch_count", `Use 0 to ${MAX_COUNT}.`);
  if (maxRunLength < 0) fields.check("max_run_length", "Use a positive number, or 0 for no limit.");
  if (waitId !== 0n && !waitOnly) fields.check("wait_id", "Set it only with wait_only.");
  const waitMs = fields.duration("wait", request.wait, { min: 0, max: MAX_WAIT_MS }) ?? 0;
  const acks = readAcks(request.ackIds, request.skippedAckIds, fields);
  const count = Math.min(maxCount || DEFAULT_COUNT, MAX_COUNT);
  const demand = waitOnly
    ? { count, isWaitOnly: true }
    : {
        count,
        prefetchCount: Math.min(prefetchCount, MAX_COUNT - count),
        maxRunLength: acceptsRuns ? maxRunLength || MAX_COUNT : 1,
      };
  const consumer = readConsumer(request, context, fields);
  if (!isConsumerText(consumerVersion)) fields.check("consumer_version", `Must be ${CONSUMER_TEXT_RULE}.`);
  const { principal } = callerOf(context);
  const holder = formatLeaseholder({ consumer: consumer.name, consumerVersion, principal });
  const room = Math.min(count + prefetchCount, MAX_COUNT);
  const ids = { waitId, nextWaitId: request.nextWaitId, abandonedWaitId: readAbandonedWaitId(request, ref) };
  fields.throwIfInvalid();
  return { demand, acks, waitMs, consumer, holder, room, ...ids };
}

/** A tenant's wait leases nothing, so there is nothing to abandon. */
function readAbandonedWaitId(request: { readonly abandonedWaitId: bigint }, ref: SubscriptionRef): bigint {
  return ownerOf(ref.id) === undefined ? request.abandonedWaitId : 0n;
}

function readConsumer(
  request: Pick<PullDeliveriesRequest, "consumer" | "client">,
  context: HandlerContext,
  fields: RequestFields,
): Consumer {
  const { consumer, client } = request;
  const instance = context.requestHeader.get(INSTANCE_HEADER) ?? "";
  for (const [field, text] of Object.entries({ consumer, client, [INSTANCE_HEADER]: instance }))
    if (!isConsumerText(text)) fields.check(field, `Must be ${CONSUMER_TEXT_RULE}.`);
  return { name: consumer, instance: consumer === "" ? "" : instance, client };
}

function readDueTime(
  { dueTime, delay }: ReleaseDeliveriesRequest,
  ref: SubscriptionRef,
): DueTime | undefined {
  if (dueTime === undefined && delay === undefined) return undefined;
  const fields = createRequestFields();
  const delayMs = fields.duration("delay", delay, { min: 0, max: MAX_DELAY_MS });
  const due = delayMs === undefined ? Number(fields.time("due_time", dueTime)) / 1_000 : { delayMs };
  if (ownerOf(ref.id) !== undefined)
    fields.check(
      delay === undefined ? "due_time" : "delay",
      "A tenant's deliveries cannot be postponed. Nack with a delay instead.",
    );
  else if (typeof due === "number" && due > Date.now() + MAX_DELAY_MS + MAX_SKEW_MS)
    fields.check("due_time", "Must be at most 90 days from now.");
  fields.throwIfInvalid();
  return due;
}

function readBackoff({ backoff, dueTime, delay }: ReleaseDeliveriesRequest, fields: RequestFields): number {
  if (backoff !== undefined && (dueTime ?? delay) !== undefined)
    fields.check("backoff", "Cannot be combined with due_time or delay. Set only one.");
  return fields.duration("backoff", backoff, { min: 0, max: MAX_BACKOFF_MS }) ?? 0;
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

function formatAckId({ id, leasedAt }: PullLease): string {
  return `${id}-${leasedAt}`;
}

function readAcks(
  ackIds: readonly string[],
  skippedAckIds: readonly string[],
  fields: RequestFields,
): readonly Ack[] {
  const leases = readAckIds(ackIds, fields);
  if (skippedAckIds.length === 0) return leases;
  const [acknowledged, skipped] = [new Set(ackIds), new Set(skippedAckIds)];
  if (skippedAckIds.some((ackId) => !acknowledged.has(ackId)))
    fields.check("skipped_ack_ids", "List each skipped id in ack_ids too.");
  return leases.map((lease) => ({ ...lease, skipped: skipped.has(formatAckId(lease)) }));
}

function readAckIds(ackIds: readonly string[], fields: RequestFields): readonly PullLease[] {
  if (ackIds.length > MAX_COUNT) fields.check("ack_ids", `Send at most ${MAX_COUNT} ack ids at once.`);
  return ackIds.slice(0, MAX_COUNT).flatMap((ackId, index) => {
    const [, id, leasedAt] = /^([1-9]\d{0,17})-([1-9]\d{0,17})$/.exec(ackId) ?? [];
    if (id !== undefined) return { id: BigInt(id), leasedAt: BigInt(leasedAt!) };
    fields.check(`ack_ids[${index}]`, "Invalid ack id. Pass the ack_id of a pulled delivery unchanged.");
    return [];
  });
}
