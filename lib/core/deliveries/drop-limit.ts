// Some calls cancel or expire unfinished deliveries as a side effect. `max_dropped_deliveries` limits how many.

/** The value of `max_dropped_deliveries` that allows any number. */
export const NO_DROP_LIMIT = -1;

/** Counting stops here, so this is also the highest limit. */
export const MAX_COUNTED_DROPS = 10_000;

/** How many deliveries a call would drop. If the count is capped, there are more. */
export interface DropCount {
  readonly count: number;
  readonly isCapped: boolean;
}

/** A count that a user was shown. A subscription's health has it as a bigint. */
export interface ShownCount {
  readonly count: number | bigint;
  readonly isCapped: boolean;
}

/** The limit that holds a call to the plan that a user has confirmed. A plan with too many to count has no limit. */
export function dropLimitOf({ count, isCapped }: ShownCount): number {
  return isCapped || count > MAX_COUNTED_DROPS ? NO_DROP_LIMIT : Number(count);
}
