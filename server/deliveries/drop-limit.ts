import { Code } from "@connectrpc/connect";

import {
  describeDropCount,
  type DropCount,
  type DropKind,
  MAX_COUNTED_DROPS,
  NO_DROP_LIMIT,
} from "#core/deliveries/drop-limit.ts";

import { invalidField, toConnectError } from "../rpc/errors.ts";

// The check needs no lock. A delivery that is queued between the check and the change belongs to an event that would have had
// no delivery if the change had come a moment sooner.

/** Reads a request's `max_dropped_deliveries`, and throws INVALID_ARGUMENT if it is out of range. */
export function readDropLimit(
  { maxDroppedDeliveries }: { readonly maxDroppedDeliveries?: number | undefined },
  byDefault: number,
): number {
  const limit = maxDroppedDeliveries ?? byDefault;
  if (limit >= NO_DROP_LIMIT && limit <= MAX_COUNTED_DROPS) return limit;
  const description = `Use 0 to ${MAX_COUNTED_DROPS}, or ${NO_DROP_LIMIT} for no limit.`;
  throw invalidField("max_dropped_deliveries", "INVALID_REQUEST", description);
}

/**
 * Throws TOO_MANY_DROPPED_DELIVERIES if a change would drop more deliveries than the limit.
 *
 * @param effect the start of the error's first sentence, such as "The deletion would drop".
 * @param kind which deliveries are counted.
 */
export async function checkDropLimit(
  limit: number,
  effect: string,
  countDropped: () => Promise<DropCount>,
  kind: DropKind = "unfinished",
): Promise<void> {
  if (limit === NO_DROP_LIMIT) return;
  const dropped = await countDropped();
  if (!dropped.isCapped && dropped.count <= limit) return;
  const summary = `${effect} ${describeDropCount(dropped, kind)}, so nothing was changed.`;
  const remedy = kind === "unfinished" ? "" : ", and retry the failed ones";
  throw toConnectError({
    code: Code.FailedPrecondition,
    reason: "TOO_MANY_DROPPED_DELIVERIES",
    message: `${summary} The limit was ${limit}. First let the deliveries finish${remedy}. To drop them, raise max_dropped_deliveries, or make the change with the weir command and --yes.`,
    metadata: { summary },
  });
}
