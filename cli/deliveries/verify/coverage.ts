import { type ListDeliveriesResponse } from "../../../sdk/gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { formatTimestamp, type Timestamp } from "../../command/time.ts";
import { toMicros } from "./evidence.ts";

/**
 * Describes the latest reason to think that a list lacks deliveries from a time on, if there is one, and the period to check instead.
 *
 * @param until a `--since` that is not before this time needs another `--until`.
 * @param subscription must have been read after the list, so that a change in between is seen.
 * @param lastPage the last page of a list that has `since`.
 */
export function findGap(
  since: Timestamp,
  until: Timestamp,
  { createTime }: Subscription,
  { keptSince, filterSince, restoreTime }: ListDeliveriesResponse,
): string | undefined {
  const starts: readonly (readonly [Timestamp | undefined, string])[] = [
    [keptSince, "Retention may have removed deliveries of this period."],
    [
      createTime,
      "The subscription was created after this period began. The deliveries of an earlier one with its id, if there was one, cannot be checked.",
    ],
    [
      toMicros(filterSince!) > toMicros(createTime!) ? filterSince : undefined,
      "The filter may have changed since this period began. Events that an earlier filter did not match have no delivery.",
    ],
    [
      restoreTime,
      "The database was restored after this period began, and lacks the deliveries since its backup.",
    ],
  ];
  let [latest, why]: [Timestamp, string?] = [since];
  for (const [start, reason] of starts)
    if (start !== undefined && toMicros(start) > toMicros(latest)) [latest, why] = [start, reason];
  if (why === undefined) return undefined;
  const end = toMicros(latest) < toMicros(until) ? "" : " --until now";
  return `${why} To check only what is complete, use --since ${formatTimestamp(latest)}${end}`;
}
