import { type ListDeliveriesResponse } from "../../../sdk/gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { formatTimestamp, type Timestamp } from "../../command/time.ts";
import { toMicros } from "./evidence.ts";

/**
 * Describes each reason to think that a list lacks deliveries from a time on.
 *
 * @param subscription must have been read after the list, so that a change in between is seen.
 */
export function findGaps(
  since: Timestamp,
  { createTime, updateTime }: Subscription,
  lastPage: ListDeliveriesResponse,
): string[] {
  // A server of Weir 0.8 does not say when the filter changed, so any update counts.
  const { keptSince, filterSince = updateTime!, restoreTime } = lastPage;
  if (keptSince === undefined)
    return ["The server does not say whether retention has removed deliveries of this period. Upgrade it."];
  const starts: readonly (readonly [Timestamp | undefined, string])[] = [
    [keptSince, "Retention may have removed deliveries of this period."],
    [
      createTime,
      "The subscription was created after this period began. The deliveries of an earlier one with its id cannot be checked.",
    ],
    [
      toMicros(filterSince) > toMicros(createTime!) ? filterSince : undefined,
      "The filter may have changed since this period began. Events that an earlier filter did not match have no delivery.",
    ],
    [
      restoreTime,
      "The database was restored after this period began, and lacks the deliveries since its backup.",
    ],
  ];
  return starts.flatMap(([start, reason]) =>
    start !== undefined && toMicros(start) > toMicros(since)
      ? `${reason} To check only what is complete, use --since ${formatTimestamp(start)}`
      : [],
  );
}
