import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { CLOSED_CIRCUIT, withoutStaleWaits } from "#core/deliveries/circuit.ts";
import { describeFailure, HIDDEN_CLIENT_ERROR, withoutReceiverText } from "#core/deliveries/delivery.ts";
import { describeMissingKey } from "#core/deliveries/misconfiguration.ts";
import { CONDITIONS } from "#core/subscriptions/condition.ts";
import { formatChildName, formatSubscriptionName } from "#core/subscriptions/name.ts";
import { isExpectation, isPush, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { driverOf } from "#destinations/index.ts";
import {
  CircuitState,
  ConditionSeverity,
  Lane,
  type Subscription,
  type SubscriptionHealthSchema,
  SubscriptionSchema,
  SubscriptionState,
} from "#gen/weir/v1/subscription_pb.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";
import { hasScope, tenantIdOf } from "../auth/auth.ts";
import { visibleTo } from "../deliveries/mappers.ts";
import { toExpectationFields } from "../expectations/message.ts";
import { fromMicros, fromMillis, fromOptionalMicros, toDuration } from "../rpc/mappers.ts";
import { describeCondition } from "./condition.ts";
import { toPullMessage } from "./pull-destination.ts";
import { toRetryMessage } from "./retry-policy.ts";

const SEVERITIES = {
  ok: ConditionSeverity.OK,
  note: ConditionSeverity.NOTE,
  warning: ConditionSeverity.WARNING,
  problem: ConditionSeverity.PROBLEM,
};

/** Whether the caller may see and search more of a webhook's URLs than their origins. Any URL can be a credential. */
export function seesWholeUrls(context: HandlerContext): boolean {
  return hasScope(context, "subscriptions.write");
}

/** The fields of a subscription that a user writes. Credentials are left empty. */
export function toSpecMessage(
  id: string,
  spec: SubscriptionSpec,
  { shortensUrls = false }: { readonly shortensUrls?: boolean } = {},
): Subscription {
  const {
    description,
    filter,
    ordered,
    retry,
    delayMs,
    lateAfterMs,
    failureEvents = false,
    expectEveryMs: _,
    destination,
    ...unmapped
  } = spec;
  unmapped satisfies Record<string, never>;
  const common = { name: formatSubscriptionName(id), description, filter, ...toExpectationFields(spec) };
  if (isExpectation(destination)) return create(SubscriptionSchema, common);
  return create(SubscriptionSchema, {
    ...common,
    ordered,
    delay: delayMs ? toDuration(delayMs) : undefined,
    lateAfter: lateAfterMs ? toDuration(lateAfterMs) : undefined,
    failureEvents,
    retry: toRetryMessage(retry),
    destination: isPush(destination)
      ? driverOf(destination.kind).toMessage(destination, shortensUrls)
      : { case: "pull", value: toPullMessage(destination) },
  });
}

/** The etag never matches a recreated subscription. A tenant's leaves out the key, which counts everyone's subscriptions. */
export function etagOf({ key, tenant, createdAt, revision }: SubscriptionRow): string {
  return `${tenant === null ? key : createdAt}.${revision}`;
}

/** A subscription as responses have it, without any secret. */
export function toSubscriptionMessage(view: SubscriptionView, context: HandlerContext): Subscription {
  const { subscription, condition: code } = view;
  const { severity, title } = CONDITIONS[code];
  const shortensUrls = !seesWholeUrls(context);
  const { $typeName: _, ...spec } = toSpecMessage(subscription.id, subscription, { shortensUrls });
  return create(SubscriptionSchema, {
    ...spec,
    state: SubscriptionState[subscription.state],
    disabledReason: subscription.disabledReason ?? "",
    disableTime: fromOptionalMicros(subscription.disabledAt),
    health: toHealthMessage(view, context),
    condition: { code, severity: SEVERITIES[severity], title, detail: describeCondition(view) },
    createdByOperator: subscription.createdByOperator,
    createTime: fromMicros(subscription.createdAt),
    updateTime: fromMicros(subscription.updatedAt),
    etag: etagOf(subscription),
  });
}

/**
 * Why the latest unsuccessful attempt failed, or "". Only a caller who may read events gets a pull consumer's error. Another
 * caller learns why it is hidden, and without a caller the result is "".
 */
export function lastErrorOf(
  { subscription, failures, missingKey }: SubscriptionView,
  context?: HandlerContext,
): string {
  if (missingKey !== null) return describeMissingKey(missingKey.worker, "this webhook");
  if (failures === null || failures.lastErrorAt === null) return "";
  const attempt = {
    error: failures.lastError ?? undefined,
    httpStatus: failures.lastHttpStatus ?? undefined,
  };
  const isPull = subscription.destination.kind === "pull";
  const shown = context ? visibleTo(context, attempt, isPull) : withoutReceiverText(attempt, isPull);
  if (shown.error !== HIDDEN_CLIENT_ERROR) return describeFailure(shown);
  if (context === undefined) return "";
  const why =
    attempt.error === shown.error
      ? "Its text was erased with the event."
      : "Reading its text needs the scope events.read.";
  return `${HIDDEN_CLIENT_ERROR} ${why}`;
}

function toHealthMessage(
  view: SubscriptionView,
  context: HandlerContext,
): MessageInitShape<typeof SubscriptionHealthSchema> {
  const { subscription, queue, failures, missingKey, backlog, failed, countLimit, catchUp, lateness } = view;
  const lastErrorAt = failures?.lastErrorAt ?? null;
  const circuit = withoutStaleWaits(queue.circuit ?? CLOSED_CIRCUIT, Date.now());
  const { holdUntil = 0, retriesHeldUntil = 0 } = circuit;
  const nextProbeAt = circuit.state === "CLOSED" ? 0 : Math.max(holdUntil, retriesHeldUntil);
  return {
    backlog: BigInt(backlog),
    backlogCapped: view.isBacklogCapped,
    late: BigInt(lateness?.count ?? 0),
    lateCapped: lateness?.isCapped ?? false,
    lastMatchTime: fromOptionalMicros(view.lastMatchAt),
    silent: view.isSilent,
    ...(view.overdue !== null && {
      overdue: BigInt(view.overdue.count),
      overdueCapped: view.overdue.isCapped,
      oldestOverdueDelivery: formatChildName("deliveries", subscription.id, BigInt(view.overdue.oldest)),
    }),
    scheduled: BigInt(view.scheduled),
    scheduledCapped: view.isScheduledCapped,
    ...(catchUp !== null && {
      catchUp: {
        recovery: formatChildName("recoveries", subscription.id, BigInt(catchUp.recovery)),
        readTime: catchUp.readTime === null ? undefined : fromMicros(BigInt(catchUp.readTime)),
        queued: BigInt(catchUp.queued),
      },
    }),
    consumers: view.consumers.map(({ name, client, lastSeenAt }) => ({
      name,
      client,
      lastSeenTime: fromMicros(BigInt(lastSeenAt)),
    })),
    blockingDelivery: lateness?.blockedBy
      ? formatChildName("deliveries", subscription.id, BigInt(lateness.blockedBy))
      : "",
    failed: BigInt(failed),
    failedCapped: failed >= countLimit,
    withdrawn: BigInt(view.withdrawn?.count ?? 0),
    withdrawnCapped: view.withdrawn?.isCapped ?? false,
    lastFailureTime: fromOptionalMicros(view.lastFailure),
    lastError: lastErrorOf(view, context),
    lastErrorTime: fromOptionalMicros(lastErrorAt),
    oldestPendingTime: fromOptionalMicros(view.oldestPending),
    failingSince: fromOptionalMicros(failingSinceOf(view)),
    lastSuccessTime: fromOptionalMicros(queue.lastSuccessAt),
    ...(isPush(subscription.destination) && {
      circuit: CircuitState[queue.circuit?.state ?? "CLOSED"],
      lane: Lane[queue.lane],
      holdTime: holdUntil > Date.now() ? fromMillis(holdUntil) : undefined,
      nextProbeTime: nextProbeAt > Date.now() ? fromMillis(nextProbeAt) : undefined,
      worker: tenantIdOf(context) === undefined ? (view.worker ?? "") : "",
    }),
    ...(missingKey !== null && {
      failingSince: fromOptionalMicros(queue.failingSince) ?? fromMillis(missingKey.since),
      lastErrorTime: fromMillis(missingKey.since),
    }),
  };
}

/**
 * Since when every attempt has failed. The queue has the time at which the first failed attempt began, and other requests can
 * succeed while that one waits.
 */
export function failingSinceOf({ queue, backlog, failed }: SubscriptionView): bigint | null {
  const { failingSince, lastSuccessAt, circuit } = queue;
  // What failed has been cancelled or is gone, and no attempt is left that could succeed.
  if (backlog + failed === 0 && (circuit?.state ?? "CLOSED") === "CLOSED") return null;
  if (failingSince === null || lastSuccessAt === null) return failingSince;
  return failingSince > lastSuccessAt ? failingSince : lastSuccessAt;
}
