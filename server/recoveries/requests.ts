import { type HandlerContext } from "@connectrpc/connect";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";
import { ownerOf, parseChildName } from "#core/subscriptions/name.ts";
import { allowedFieldsOf } from "#core/filter/field.ts";
import {
  type CancelDeliveriesRequest,
  type RecoverDeliveriesRequest,
  type RecoverSelectedDeliveriesRequest,
  RecoveryMode,
} from "#gen/weir/v1/delivery_pb.ts";
import { type RecoveryRange } from "#postgres/recoveries/store.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { requireSelection } from "../deliveries/selection.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { readFilterToSave } from "../rpc/fields/filter.ts";
import { readSubscriptionName } from "../subscriptions/names.ts";
import { checkTenantFilter } from "../subscriptions/tenant-limits.ts";

/** A checked request to recover or cancel deliveries. */
export interface RecoveryRequest {
  readonly ref: SubscriptionRef;
  readonly range: RecoveryRange;
}

/** The start of a range that has none: no event is older than the year 1. In microseconds since 1970. */
export const EARLIEST: bigint = toMicrosWithin(-Infinity);

const MODES = ["FAILED", "MISSING", "ALL", "UNDO_CANCEL"] as const;

/** @throws ConnectError listing every violation in the request. */
export function readRecover(request: RecoverDeliveriesRequest, context: HandlerContext): RecoveryRequest {
  if (request.cancellation !== "") return readUndo(request, context);
  const fields = createRequestFields();
  const { ref, filter } = readTarget(request, context, fields);
  const byFailureTime = request.failedSince !== undefined;
  const bounds = { since: request.failedSince ?? request.since, until: request.until };
  const { since, until = null } = fields.timeRange(bounds, byFailureTime ? "failed_since" : "since");
  if (bounds.since === undefined)
    fields.check("since", "Set since to the earliest event time to recover, or set failed_since.");
  if (byFailureTime && request.since !== undefined)
    fields.check("failed_since", "Set either since or failed_since, not both.");
  const mode = MODES.find((each) => RecoveryMode[each] === request.mode);
  if (mode === undefined)
    fields.check("mode", `Use one of ${MODES.map((each) => `RECOVERY_MODE_${each}`).join(", ")}.`);
  else if (byFailureTime && mode !== "FAILED" && mode !== "UNDO_CANCEL")
    fields.check(
      "failed_since",
      "Only RECOVERY_MODE_FAILED and RECOVERY_MODE_UNDO_CANCEL select by when a delivery ended. Set since instead.",
    );
  if (request.includeWaiting && mode !== "FAILED")
    fields.check("include_waiting", "Use it only with RECOVERY_MODE_FAILED.");
  fields.throwIfInvalid();
  const range = { mode: mode!, since: since!, until, byFailureTime, filter };
  // A recovery with a selection includes the retrying deliveries, and this selection leaves nothing out.
  return { ref: ref!, range: request.includeWaiting ? { ...range, selection: {} } : range };
}

/** The start of the range is left to `resolveRange`. */
function readUndo(request: RecoverDeliveriesRequest, context: HandlerContext): RecoveryRequest {
  const fields = createRequestFields();
  const { ref, filter } = readTarget(request, context, fields);
  const name = fields.take(
    parseChildName("recoveries", request.cancellation, ref?.restriction.tenant),
    "cancellation",
  );
  if (ref && name && name.subscription !== ref.id)
    fields.check("cancellation", "It belongs to another subscription.");
  if (request.mode !== RecoveryMode.UNDO_CANCEL)
    fields.check("cancellation", "Use it only with RECOVERY_MODE_UNDO_CANCEL.");
  if ((request.since ?? request.failedSince ?? request.until) !== undefined || request.includeWaiting)
    fields.check("cancellation", "It cannot be combined with since, failed_since, until or include_waiting.");
  fields.throwIfInvalid();
  return {
    ref: ref!,
    range: {
      mode: "UNDO_CANCEL",
      since: EARLIEST,
      until: null,
      byFailureTime: true,
      filter,
      undoes: name!.id,
    },
  };
}

/** @throws ConnectError listing every violation in the request. */
export function readRecoverSelected(
  request: RecoverSelectedDeliveriesRequest,
  context: HandlerContext,
): RecoveryRequest {
  const fields = createRequestFields();
  const { ref, filter } = readTarget(request, context, fields);
  const selection = requireSelection(request.selection, fields);
  const { since = EARLIEST, until = null } = fields.timeRange(request);
  const modes = MODES.filter((each) => each !== "MISSING");
  const mode = modes.find((each) => RecoveryMode[each] === request.mode);
  if (mode === undefined)
    fields.check("mode", `Use one of ${modes.map((each) => `RECOVERY_MODE_${each}`).join(", ")}.`);
  if (mode === "UNDO_CANCEL" && selection.error !== undefined)
    fields.check(
      "selection.error",
      "Cancelled deliveries are in no error's group. Select them in another way.",
    );
  fields.throwIfInvalid();
  return { ref: ref!, range: { mode: mode!, since, until, byFailureTime: false, filter, selection } };
}

/** @throws ConnectError listing every violation in the request. */
export function readCancel(request: CancelDeliveriesRequest, context: HandlerContext): RecoveryRequest {
  const fields = createRequestFields();
  const { ref, filter } = readTarget(request, context, fields);
  const { since = EARLIEST, until = null } = fields.timeRange(request);
  const isNarrowed = filter !== "" || request.since !== undefined || request.until !== undefined;
  if (request.all && isNarrowed) fields.check("all", "Set either all, or filter, since or until, not both.");
  if (!request.all && !isNarrowed)
    fields.check("all", 'Set filter, since or until. To cancel every unfinished delivery, set "all": true.');
  fields.throwIfInvalid();
  return { ref: ref!, range: { mode: "CANCEL", since, until, byFailureTime: false, filter } };
}

/** A blank filter becomes "". That of a tenant's subscription has the tenant's limits, whoever calls. */
function readTarget(
  { subscription, filter }: { readonly subscription: string; readonly filter: string },
  context: HandlerContext,
  fields: RequestFields,
): { readonly ref: SubscriptionRef | undefined; readonly filter: string } {
  const ref = fields.take(readSubscriptionName(context, subscription, "subscription"));
  const tenant = ref && ownerOf(ref.id);
  const parsed = fields.take(readFilterToSave(filter, allowedFieldsOf(tenant)));
  const problem = tenant !== undefined && parsed?.filter ? checkTenantFilter(parsed.filter, true) : undefined;
  fields.check("filter", problem);
  return { ref, filter: parsed?.canonical === "" ? "" : (parsed?.saved ?? filter) };
}
