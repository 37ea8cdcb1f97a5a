export type Lane = "FAST" | "SLOW";

/** Decides the lane of one webhook from how its requests behave. Times are milliseconds on any monotonic clock. */
export interface LaneTracker {
  /** Returns the lane, after moving the webhook if its slots have been full of slow requests for long enough. */
  lane(now: number): Lane;
  /** The webhook has no free slot. */
  full(now: number): void;
  /** A request ended after `durationMs`. */
  finished(durationMs: number): void;
  /** Nothing is in flight or due. */
  idle(): void;
}

const QUICK_RESPONSES_TO_RECOVER = 3;

/** @param slowMs a request is slow if it takes at least this long. */
export function createLaneTracker(initial: Lane, slowMs: number): LaneTracker {
  let lane = initial;
  let fullSince: number | undefined;
  let quickResponses = 0;
  return {
    lane(now) {
      if (lane === "FAST" && fullSince !== undefined && now - fullSince >= slowMs) {
        lane = "SLOW";
        quickResponses = 0;
      }
      return lane;
    },
    full(now) {
      fullSince ??= now;
    },
    finished(durationMs) {
      quickResponses = durationMs < slowMs ? quickResponses + 1 : 0;
      if (quickResponses > 0) fullSince = undefined;
      if (quickResponses >= QUICK_RESPONSES_TO_RECOVER) lane = "FAST";
    },
    idle() {
      lane = "FAST";
      fullSince = undefined;
    },
  };
}
