import { type OverdueReason } from "../expectations/follow-ups.ts";
import { formatChildName } from "../subscriptions/name.ts";
import { describeLimits, type PullLimit, type Sharing } from "../subscriptions/sharing.ts";
import { type DeliveryState, type FailureReason } from "./delivery.ts";

// Says why a delivery waits, and what a retry would do. The server sends these sentences, so that the CLI and the console agree.

const OBSTACLES = {
  RESTORE_HOLD: "Weir is on hold after a restore, so nothing is sent until the hold is released.",
  PAUSED: "The subscription is paused, so nothing is sent until it is resumed.",
  DISABLED: "The subscription is disabled, so nothing is sent until it is resumed.",
  CREDENTIALS_MISSING:
    "The subscription's origin changed, so nothing is sent until its credentials are entered again.",
  CIRCUIT_OPEN: "The subscription's circuit is open, so only probes are sent until one succeeds.",
  THROTTLED: "The endpoint has asked Weir to wait, so nothing is sent until that wait ends.",
  RECOVERY: "A catch-up, cancellation or undo is running, and the deliveries that it affects wait for it.",
} as const;

/** What keeps a subscription from sending deliveries that are due. */
export type Obstacle = keyof typeof OBSTACLES;

/** Describes an obstacle and what ends it. Returns "" if there is none. */
export function describeObstacle(obstacle: Obstacle | null): string {
  return obstacle === null ? "" : OBSTACLES[obstacle];
}

/** Why a finished delivery cannot be sent again. */
export const CANNOT_RETRY = {
  SUBSCRIPTION_DELETED: "The subscription was deleted, so it cannot get the event.",
  EVENT_ERASED: "The event was erased, so it cannot be sent again.",
  EVENT_REMOVED: "The event is no longer stored, so it cannot be sent again.",
  TYPE_NOT_PUBLIC: "The event's type is not public, so a tenant cannot get it. Make it public first.",
} as const;

const OVERDUE: Readonly<Record<OverdueReason, string>> = {
  NO_FOLLOW_UP:
    "It is overdue: no stored event matches as its follow-up. One that comes late still counts. To dismiss it, cancel it.",
  NO_VALUE:
    "It is overdue, because its event has no text or number in the field to match, so no follow-up can be found. Correct the subscription's match, or cancel the delivery to dismiss it.",
};

/** What decides a delivery's next step, apart from its own row. */
export interface Circumstances {
  /** When these were read, by PostgreSQL's clock, in microseconds since 1970. */
  readonly readAt: bigint;
  readonly obstacle: Obstacle | null;
  /** The id of the first unfinished delivery with the same order key, if that is an earlier one. */
  readonly blockedBy: bigint | null;
  /** It is a tenant's delivery, and its event's type is no longer public. */
  readonly isPrivate: boolean;
  readonly isSubscriptionDeleted: boolean;
  readonly sharing: Sharing;
  /** The limit that its pull subscription or its group has reached. */
  readonly reachedLimit: PullLimit | null;
}

/** A delivery in its circumstances. Times are in microseconds since 1970. */
export interface DeliverySituation extends Circumstances {
  readonly subscriptionId: string;
  readonly isPull: boolean;
  /** Nobody receives it. Its `notBefore` is the deadline for a follow-up. */
  readonly expectsFollowUp: boolean;
  readonly overdue: OverdueReason | null;
  readonly state: DeliveryState;
  readonly failureReason: FailureReason | null;
  readonly isErased: boolean;
  /** Set if its event was looked up and not found. */
  readonly isEventMissing?: boolean;
  readonly orderKey: bigint | null;
  /** 0 if its event lacked the field of `fairBy`, and null if it was queued without `fairBy`. */
  readonly groupKey: bigint | null;
  readonly notBefore: bigint | null;
  readonly dueAt: bigint | null;
  readonly leasedAt: bigint | null;
  readonly finishedAt: bigint | null;
}

/** Gives every reason why a delivery is unfinished. Returns "" if it has finished. */
export function describeWait(delivery: DeliverySituation): string {
  const { subscriptionId, blockedBy, obstacle, dueAt, leasedAt, finishedAt, isPull } = delivery;
  if (finishedAt !== null) return "";
  if (delivery.expectsFollowUp) return describeWaitForFollowUp(delivery);
  if (leasedAt !== null) return "A consumer has pulled it, and has not acknowledged it yet.";
  const blocker =
    blockedBy === null ? "another delivery" : formatChildName("deliveries", subscriptionId, blockedBy);
  const reasons = join(
    isScheduled(delivery) && "It waits for its scheduled time.",
    awaitsRetry(delivery) && "An attempt failed, and it waits for the next.",
    isBackingOff(delivery) &&
      "A consumer could not begin it and gave it back, so it waits to be handed out again.",
    (blockedBy !== null || dueAt === null) &&
      `It waits for ${blocker}, which has the same key and must finish first.`,
    describeObstacle(obstacle),
  );
  if (reasons !== "") return reasons;
  return isPull
    ? join(describeWaitForPull(delivery), describeMissingGroup(delivery))
    : "It is due, and is being sent or waits for its turn.";
}

function describeWaitForFollowUp(delivery: DeliverySituation): string {
  const { overdue, obstacle } = delivery;
  const state = isScheduled(delivery)
    ? "It waits for its deadline, and Weir then looks for its follow-up."
    : "Its deadline has passed. Weir looks for its follow-up once the events that came before then are stored.";
  return join(
    overdue === null ? state : OVERDUE[overdue],
    obstacle === "RESTORE_HOLD" && "Nothing is checked until the hold after the restore is released.",
    (obstacle === "PAUSED" || obstacle === "DISABLED") &&
      "Nothing is checked until the subscription is resumed.",
  );
}

function describeMissingGroup({ sharing: { fairBy }, groupKey }: DeliverySituation): string {
  if (fairBy === undefined || (groupKey ?? 0n) !== 0n) return "";
  const cause =
    groupKey === null
      ? "It was queued before groups were turned on"
      : `Its event lacks ${fairBy}, or it was queued before that field was chosen`;
  return `${cause}. All such deliveries count as one group.`;
}

function describeWaitForPull({ sharing, reachedLimit }: Circumstances): string {
  if (reachedLimit !== null)
    return `It is due, and waits for the subscription's limit of ${describeLimits(sharing, [reachedLimit])}.`;
  // A limit that sets the pace is not reached at every moment, for example between an acknowledgement and the next pull.
  const limits = describeLimits(sharing);
  return join(
    sharing.fairBy === undefined
      ? "It is due, and waits for a consumer to pull it."
      : `It is due, and waits for a consumer to pull it. Fair queuing groups the deliveries by ${sharing.fairBy}.`,
    limits !== "" && `The subscription is limited to ${limits}.`,
  );
}

/** Says whether a retry would achieve anything, and what. For a finished delivery that cannot be sent again, it says why. */
export function adviseRetry(delivery: DeliverySituation): { canRetry: boolean; retryEffect: string } {
  const refusal = refusalOf(delivery);
  if (refusal !== undefined) return { canRetry: false, retryEffect: CANNOT_RETRY[refusal] };
  const retryEffect = delivery.expectsFollowUp ? effectOnExpectation(delivery) : effectOf(delivery);
  return { canRetry: retryEffect !== "", retryEffect };
}

/** Whether a delivery's own delay or postponement has yet to end. A cancellation does not end it. */
export function isScheduled({ notBefore, readAt }: DeliverySituation): boolean {
  return notBefore !== null && notBefore > readAt;
}

function awaitsRetry(delivery: DeliverySituation): boolean {
  return delivery.state === "RETRYING" && isDueLater(delivery);
}

function isBackingOff(delivery: DeliverySituation): boolean {
  return delivery.isPull && delivery.state === "PENDING" && isDueLater(delivery);
}

function isDueLater(delivery: DeliverySituation): boolean {
  const { dueAt, leasedAt, readAt } = delivery;
  return leasedAt === null && dueAt !== null && dueAt > readAt && !isScheduled(delivery);
}

function refusalOf(delivery: DeliverySituation): keyof typeof CANNOT_RETRY | undefined {
  if (delivery.isSubscriptionDeleted) return "SUBSCRIPTION_DELETED";
  if (delivery.isErased || delivery.failureReason === "EVENT_ERASED") return "EVENT_ERASED";
  if (delivery.isEventMissing || delivery.failureReason === "EVENT_REMOVED") return "EVENT_REMOVED";
  return delivery.isPrivate ? "TYPE_NOT_PUBLIC" : undefined;
}

function effectOnExpectation({ finishedAt, overdue }: DeliverySituation): string {
  if (finishedAt !== null)
    return "A retry makes Weir look for its follow-up again, though not before its deadline.";
  return overdue === null ? "" : "A retry makes Weir look for its follow-up now.";
}

function effectOf(delivery: DeliverySituation): string {
  const { notBefore, finishedAt, orderKey, obstacle } = delivery;
  const early =
    isScheduled(delivery) &&
    `A retry makes it due now, ahead of its scheduled time, ${new Date(Number(notBefore! / 1_000n)).toISOString()}.`;
  if (finishedAt === null && delivery.failureReason === "CANCELLED")
    return "A retry undoes its cancellation.";
  if (finishedAt === null)
    return join(
      early,
      awaitsRetry(delivery) && "A retry makes the next attempt due now.",
      isBackingOff(delivery) && "A retry makes it due now.",
    );
  return join(
    early || "A retry queues it again, with a new set of attempts.",
    orderKey !== null && "It then arrives after any later event of its key that is queued or was sent.",
    describeObstacle(obstacle),
  );
}

function join(...sentences: readonly (string | false)[]): string {
  return sentences.filter(Boolean).join(" ");
}
