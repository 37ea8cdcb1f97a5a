import { type StoredEvent } from "../event.ts";
import { examine } from "../filter/examine.ts";
import { allowedFieldsOf } from "../filter/field.ts";
import { type Filter } from "../filter/tree.ts";
import { WEIR_PRINCIPAL } from "../own-events.ts";
import { UNREADABLE_REASONS } from "../payload/read.ts";
import { describeUnmet, quoteValue } from "../subscriptions/mismatch-text.ts";
import { findUnmet, isOnType, readsPayload } from "../subscriptions/mismatch.ts";
import { TENANT_EXTENSION, tenantOf } from "../tenants/tenant.ts";
import { isVisible, type FullVisibility } from "../tenants/visibility.ts";
import { type Outcome, OUTCOME_STATES } from "./delivery.ts";

/** Why an event has no delivery for a subscription. NoDeliveryReason in proto/weir/v1/delivery.proto describes each reason. */
export interface Explanation {
  readonly reason:
    | "OTHER_TYPE"
    | "FILTER_MISMATCH"
    | "UNREADABLE_PAYLOAD"
    | "EVENT_ERASED"
    | "LATER_SUBSCRIPTION"
    | "PRIVATE_TYPE"
    | "NO_TENANT"
    | "OTHER_TENANT"
    | "DEAD_LETTERED"
    | "DELIVERY_REMOVED"
    | "MATCHES_NOW";
  readonly message: string;
}

/** A subscription's settings as they are now, and what is known of its past. */
export interface Circumstances {
  readonly filter: Filter | undefined;
  /** The events that the subscription's owner may get. */
  readonly visibility: FullVisibility;
  /** The event names the subscription's tenant, but belongs to nobody, because the Weir that stored it did not accept that id. */
  readonly isOwnerless: boolean;
  /** It was created after the event was stored. */
  readonly isLater: boolean;
  /** It is still catching up from a start time that covers the event. */
  readonly isCatchingUp?: boolean;
  /** It was changed after the event was stored. */
  readonly isChanged: boolean;
  /** The event has expired, and its copy is kept only for the deliveries of other subscriptions. */
  readonly hasExpired?: boolean;
  /** Retention may have removed a delivery of the event. */
  readonly mayBePurged: boolean;
  /** How a removed delivery ended that did not succeed. "NONE" if there was no such delivery, and absent if that is unknown. */
  readonly unsuccessful?: Outcome | "NONE" | undefined;
}

/** The explanation for an event whose content is gone. */
export const ERASED: Explanation = {
  reason: "EVENT_ERASED",
  message: "The event was erased, so it cannot be compared with the filter, and is no longer delivered.",
};

const BACKFILL = "A recovery of missing deliveries would send it.";
const TOO_LATE = "The event has expired, so no recovery can send it.";

/**
 * Says why a stored event has no delivery for a subscription. It repeats the decision of the fan-out, with today's
 * settings. The caller must have checked that the reader may see the event.
 *
 * @param reader the tenant who asks. Undefined for the operator.
 */
export function explainNoDelivery(
  stored: StoredEvent,
  circumstances: Circumstances,
  reader: string | undefined,
): Explanation {
  const exclusion = findExclusion(stored, circumstances, reader);
  const { unsuccessful = "NONE" } = circumstances;
  const { reason, message } =
    unsuccessful === "NONE"
      ? withHistory(exclusion, circumstances)
      : explainUnsuccessful(unsuccessful, exclusion, circumstances);
  return { reason, message: `${message} This is judged by today's settings.` };
}

function explainUnsuccessful(
  outcome: Outcome,
  exclusion: Explanation | undefined,
  { hasExpired }: Circumstances,
): Explanation {
  const ending = {
    FAILED: `failed (${outcome})`,
    CANCELLED: `was cancelled (${outcome})`,
    COALESCED: "was replaced by that of a later event",
  }[OUTCOME_STATES[outcome]];
  const remedy = hasExpired ? TOO_LATE : BACKFILL;
  const outlook = exclusion === undefined ? remedy : `A recovery would not send it. ${exclusion.message}`;
  return {
    reason: exclusion === ERASED ? "EVENT_ERASED" : "DELIVERY_REMOVED",
    message: `The event's last delivery ${ending}, and retention has removed the details. ${outlook}`,
  };
}

function withHistory(
  exclusion: Explanation | undefined,
  { visibility, isLater, isCatchingUp, isChanged, hasExpired, mayBePurged, unsuccessful }: Circumstances,
): Explanation {
  // Even a later subscription can have had a delivery, from a backfill. So being later is the reason only if
  // retention cannot have removed one.
  if (isLater && !mayBePurged) {
    let remedy = isCatchingUp ? "It is catching up from its start time, and will get the event." : BACKFILL;
    if (hasExpired) remedy = TOO_LATE;
    const outlook =
      exclusion === undefined ? remedy : `A recovery would not send it either. ${exclusion.message}`;
    return {
      reason: "LATER_SUBSCRIPTION",
      message: `The subscription was created after the event was stored. ${outlook}`,
    };
  }
  if (exclusion !== undefined) return exclusion;
  if (mayBePurged && unsuccessful === "NONE") {
    const isCertain = !isLater && !isChanged && visibility.tenant === undefined;
    const verdict = isCertain ? "It was delivered" : "If it had a delivery, that succeeded";
    return {
      reason: "DELIVERY_REMOVED",
      message: `The event matches. ${verdict}: retention has removed the deliveries of that time, but any other outcome would be on record.`,
    };
  }
  if (mayBePurged) {
    const fact =
      "The event matches, and probably had a delivery, but retention has removed the records of that time.";
    return { reason: "DELIVERY_REMOVED", message: hasExpired ? `${fact} ${TOO_LATE}` : fact };
  }
  const causes = [
    ...(isChanged ? ["the filter was different"] : []),
    ...(visibility.tenant === undefined ? [] : ["its type was private"]),
    "an older version could not read its payload",
  ];
  return {
    reason: "MATCHES_NOW",
    message:
      `The event matches now. Unless it is still being stored, it did not match then: perhaps ${causes.join(", or ")}. ` +
      BACKFILL,
  };
}

/** What keeps the event from the subscription now. Undefined if it would get a delivery. */
function findExclusion(
  stored: StoredEvent,
  { filter, visibility, isOwnerless }: Circumstances,
  reader: string | undefined,
): Explanation | undefined {
  if (visibility.tenant !== undefined && !isVisible(stored.event, visibility))
    return whyHidden(stored, visibility.tenant);
  if (isOwnerless)
    return {
      reason: "NO_TENANT",
      message:
        "The event belongs to no tenant: the version of Weir that stored it did not accept its tenant id.",
    };
  if (stored.eraseTime !== undefined) return ERASED;
  const examined = examine(stored);
  const unmet = filter && findUnmet(filter, examined);
  if (unmet === undefined) return undefined;
  const message = describeUnmet(unmet, examined, allowedFieldsOf(reader));
  const payload = unmet.some((each) => readsPayload(each) && !each.isNegated)
    ? examined.payload()
    : undefined;
  if (payload?.kind === "unreadable")
    return { reason: "UNREADABLE_PAYLOAD", message: `${message} ${UNREADABLE_REASONS[payload.reason]}` };
  return { reason: unmet.every(isOnType) ? "OTHER_TYPE" : "FILTER_MISMATCH", message };
}

function whyHidden({ event, principal }: StoredEvent, owner: string): Explanation {
  const tenant = tenantOf(event);
  if (tenant === owner)
    return {
      reason: "PRIVATE_TYPE",
      message: `The type ${quoteValue(event.type)} is private, and tenants get only events of public types.`,
    };
  const rule = `The subscription gets only events of the tenant ${quoteValue(owner)}`;
  if (tenant !== undefined)
    return { reason: "OTHER_TENANT", message: `${rule}, but the event's tenant is ${quoteValue(tenant)}.` };
  const value = event.extensions.get(TENANT_EXTENSION);
  let fact = `the event has no ${TENANT_EXTENSION} attribute`;
  if (value !== undefined) fact = `the event's tenant is ${quoteValue(value)}, which is not a valid id`;
  else if (principal === WEIR_PRINCIPAL) fact = "Weir's own events belong to no tenant";
  return { reason: "NO_TENANT", message: `${rule}, but ${fact}.` };
}
