import { type HandlerContext } from "@connectrpc/connect";
import { MAX_BACKOFF_MS } from "#core/deliveries/delivery.ts";
import {
  CONSUMER_TEXT_RULE,
  formatLeaseholder,
  INSTANCE_HEADER,
  isConsumerText,
} from "#core/subscriptions/consumer.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { MAX_DELAY_MS } from "#core/subscriptions/subscription.ts";
import { type PullDeliveriesRequest, type ReleaseDeliveriesRequest } from "#gen/weir/v1/delivery_pb.ts";
import { type Ack } from "#postgres/deliveries/pull/acks.ts";
import { type DueTime, type PullLease } from "#postgres/deliveries/pull/leases.ts";
import { type Demand } from "#postgres/deliveries/pull/read-queue.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { callerOf } from "../../auth/auth.ts";
import { createRequestFields, type RequestFields } from "../../rpc/fields/fields.ts";
import { MAX_SKEW_MS } from "../../subscriptions/validation.ts";
import { type Consumer } from "./consumer-tracker.ts";

// Validates and decodes the requests of pull clients. A function that takes `fields` reports invalid fields there.

/** What kind of call a request of PullDeliveries is. */
type PullKind =
  /** Resumes a long poll that the server began in advance, when it answered the client's previous call. */
  | { readonly kind: "resumed long poll"; readonly waitId: bigint }
  /** Like a long poll, but the persist worker may answer it with new deliveries. Their leases are saved with its id. */
  | ({ readonly kind: "long poll with handover"; readonly waitId: bigint } & Abandoning)
  /** A pull responds at once, and a long poll waits until a delivery is due. Both lease it, unless they have `wait_only`. */
  | ({ readonly kind: "pull" | "long poll" } & Abandoning);

interface Abandoning {
  /** An earlier long poll whose response the client did not get. Its deliveries are released first. */
  readonly abandonedWaitId: bigint | undefined;
}

/** A valid request of PullDeliveries. */
export type PullRequest = PullKind & {
  readonly demand: Demand;
  readonly acks: readonly Ack[];
  /** How long to wait if nothing is due. */
  readonly waitMs: number;
  readonly consumer: Consumer;
  /** What its leases keep of the caller, from `formatLeaseholder`. */
  readonly holder: string;
  /** How many deliveries the client can take, including those that it would prefetch. */
  readonly room: number;
  /** The id under which the server may begin the client's next long poll in advance. */
  readonly nextWaitId: bigint | undefined;
};

const MAX_COUNT = 500;
const DEFAULT_COUNT = 10;
const MAX_WAIT_MS = 30_000;

/** Throws INVALID_ARGUMENT if the request is invalid. */
export function readPull(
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
  fields.throwIfInvalid();
  const nextWaitId = readId(request.nextWaitId);
  return { demand, acks, waitMs, consumer, holder, room, nextWaitId, ...kindOf(request, ref, waitMs) };
}

function kindOf(request: PullDeliveriesRequest, ref: SubscriptionRef, waitMs: number): PullKind {
  const waitId = readId(request.waitId);
  const abandonedWaitId = readAbandonedWaitId(request, ref);
  if (waitId === undefined) return { kind: waitMs > 0 ? "long poll" : "pull", abandonedWaitId };
  // A client resumes a long poll by also abandoning it, so that any server that does not keep it releases its deliveries.
  if (waitId === abandonedWaitId) return { kind: "resumed long poll", waitId };
  return { kind: "long poll with handover", waitId, abandonedWaitId };
}

/** In the protocol, 0 stands for no id. */
function readId(id: bigint): bigint | undefined {
  return id === 0n ? undefined : id;
}

/** Returns the id of the long poll to abandon, if any. A tenant gets no handovers, so it has nothing to abandon. */
export function readAbandonedWaitId(
  request: { readonly abandonedWaitId: bigint },
  ref: SubscriptionRef,
): bigint | undefined {
  return ownerOf(ref.id) === undefined ? readId(request.abandonedWaitId) : undefined;
}

export function readConsumer(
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

/** Returns when released deliveries are due, if the request postpones them. Throws INVALID_ARGUMENT if that is invalid. */
export function readDueTime(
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

/** Returns the backoff in milliseconds, or 0 for none. */
export function readBackoff(
  { backoff, dueTime, delay }: ReleaseDeliveriesRequest,
  fields: RequestFields,
): number {
  if (backoff !== undefined && (dueTime ?? delay) !== undefined)
    fields.check("backoff", "Cannot be combined with due_time or delay. Set only one.");
  return fields.duration("backoff", backoff, { min: 0, max: MAX_BACKOFF_MS }) ?? 0;
}

/** The inverse of {@link readAckIds}. */
export function formatAckId({ id, leasedAt }: PullLease): string {
  return `${id}-${leasedAt}`;
}

export function readAcks(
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

export function readAckIds(ackIds: readonly string[], fields: RequestFields): readonly PullLease[] {
  if (ackIds.length > MAX_COUNT) fields.check("ack_ids", `Send at most ${MAX_COUNT} ack ids at once.`);
  return ackIds.slice(0, MAX_COUNT).flatMap((ackId, index) => {
    const [, id, leasedAt] = /^([1-9]\d{0,17})-([1-9]\d{0,17})$/.exec(ackId) ?? [];
    if (id !== undefined) return { id: BigInt(id), leasedAt: BigInt(leasedAt!) };
    fields.check(`ack_ids[${index}]`, "Invalid ack id. Pass the ack_id of a pulled delivery unchanged.");
    return [];
  });
}
