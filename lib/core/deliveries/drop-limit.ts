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
