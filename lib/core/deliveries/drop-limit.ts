// Some calls drop deliveries as a side effect. `max_dropped_deliveries` limits how many.

/** Which deliveries a call drops. A deletion also drops the failed ones, because they can no longer be retried. */
export type DropKind = "unfinished" | "unfinished or failed";

/** The value of `max_dropped_deliveries` that allows any number. */
export const NO_DROP_LIMIT = -1;

/** Counting stops here, so this is also the highest limit. */
export const MAX_COUNTED_DROPS = 10_000;

/** How many deliveries a call would drop. If the count is capped, there are more. */
export interface DropCount {
  readonly count: number;
  readonly isCapped: boolean;
}

/** A count in words, such as "3 unfinished deliveries". */
export function describeDropCount(
  { count, isCapped }: DropCount,
  kind: DropKind | "failed or cancelled" = "unfinished",
): string {
  const noun = count === 1 ? "delivery" : "deliveries";
  return `${isCapped ? "more than " : ""}${count.toLocaleString("en")} ${kind} ${noun}`;
}
