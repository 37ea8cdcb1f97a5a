import { type HandlerContext } from "@connectrpc/connect";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { allowedFieldsOf } from "#core/filter/field.ts";
import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import {
  type CancelDeliveriesRequest,
  type RecoverDeliveriesRequest,
  type RecoverSelectedDeliveriesRequest,
  RecoveryMode,
  type StartRecoveryRequest,
} from "#gen/weir/v1/delivery_pb.ts";
import { type RecoveryRange } from "#postgres/recoveries/store.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { requireSelection } from "../deliveries/selection.ts";
import { valueOf } from "../rpc/errors.ts";
import { readFilter } from "../rpc/fields/filter.ts";
import { readTimeRange } from "../rpc/fields/time-range.ts";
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
export function readRecover(
  request: RecoverDeliveriesRequest | StartRecoveryRequest,
  context: HandlerContext,
): RecoveryRequest {
  const violations = createViolationCollector();
  const invalid = (field: string, description: string): void =>
    violations.add(field, "INVALID_REQUEST", description);
  const { ref, filter } = readTarget(request, context, violations);
  const byFailureTime = request.failedSince !== undefined;
  const bounds = { since: request.failedSince ?? request.since, until: request.until };
  const { since, until = null } = readTimeRange(bounds, violations, byFailureTime ? "failed_since" : "since");
  if (bounds.since === undefined)
    invalid("since", "Set since to the earliest event time to recover, or set failed_since.");
  if (byFailureTime && request.since !== undefined)
    invalid("failed_since", "Set either since or failed_since, not both.");
  const mode = MODES.find((each) => RecoveryMode[each] === request.mode);
  if (mode === undefined)
    invalid("mode", `Use one of ${MODES.map((each) => `RECOVERY_MODE_${each}`).join(", ")}.`);
  else if (byFailureTime && mode !== "FAILED" && mode !== "UNDO_CANCEL")
    invalid(
      "failed_since",
      "Only RECOVERY_MODE_FAILED and RECOVERY_MODE_UNDO_CANCEL select by when a delivery ended. Set since instead.",
    );
  return valueOf(
    violations.result(() => ({
      ref: ref!,
      range: { mode: mode!, since: since!, until, byFailureTime, filter },
    })),
  );
}

/** @throws ConnectError listing every violation in the request. */
export function readRecoverSelected(
  request: RecoverSelectedDeliveriesRequest,
  context: HandlerContext,
): RecoveryRequest {
  const violations = createViolationCollector();
  const { ref, filter } = readTarget(request, context, violations);
  const selection = requireSelection(request.selection, violations);
  const { since = EARLIEST, until = null } = readTimeRange(request, violations);
  const modes = MODES.filter((each) => each !== "MISSING");
  const mode = modes.find((each) => RecoveryMode[each] === request.mode);
  if (mode === undefined)
    violations.add(
      "mode",
      "INVALID_REQUEST",
      `Use one of ${modes.map((each) => `RECOVERY_MODE_${each}`).join(", ")}.`,
    );
  if (mode === "UNDO_CANCEL" && selection.error !== undefined)
    violations.add(
      "selection.error",
      "INVALID_REQUEST",
      "Cancelled deliveries are in no error's group. Select them in another way.",
    );
  return valueOf(
    violations.result(() => ({
      ref: ref!,
      range: { mode: mode!, since, until, byFailureTime: false, filter, selection },
    })),
  );
}

/** @throws ConnectError listing every violation in the request. */
export function readCancel(request: CancelDeliveriesRequest, context: HandlerContext): RecoveryRequest {
  const violations = createViolationCollector();
  const { ref, filter } = readTarget(request, context, violations);
  const { since = EARLIEST, until = null } = readTimeRange(request, violations);
  const isNarrowed = filter !== "" || request.since !== undefined || request.until !== undefined;
  if (request.all && isNarrowed)
    violations.add("all", "INVALID_REQUEST", "Set either all, or filter, since or until, not both.");
  if (!request.all && !isNarrowed)
    violations.add(
      "all",
      "INVALID_REQUEST",
      'Set filter, since or until. To cancel every unfinished delivery, set "all": true.',
    );
  return valueOf(
    violations.result(() => ({
      ref: ref!,
      range: { mode: "CANCEL", since, until, byFailureTime: false, filter },
    })),
  );
}

/** A blank filter becomes "". That of a tenant's subscription has the tenant's limits, whoever calls. */
function readTarget(
  { subscription, filter = "" }: { readonly subscription: string; readonly filter?: string },
  context: HandlerContext,
  violations: ViolationCollector,
): { readonly ref: SubscriptionRef | undefined; readonly filter: string } {
  const ref = violations.take(readSubscriptionName(context, subscription, "subscription"));
  const tenant = ref && ownerOf(ref.id);
  const parsed = violations.take(readFilter(filter, allowedFieldsOf(tenant)));
  const problem = tenant !== undefined && parsed?.filter ? checkTenantFilter(parsed.filter, true) : undefined;
  if (problem !== undefined) violations.add("filter", "INVALID_REQUEST", problem);
  return { ref, filter: parsed?.canonical === "" ? "" : filter };
}
