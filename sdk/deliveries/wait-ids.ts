import { HOUR_MS } from "../../lib/core/time-units.ts";
import { type PullDeliveriesRequest, type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";

/** A consumer that was blocked for this long between the starts of two long polls asks for no handover for a while. */
const LONG_BLOCK_MS = 2_000;
const NO_HANDOVER_MS = HOUR_MS;
/**
 * How long a consumer asks for no handover between two calls, after it could not resume a long poll that the server had kept
 * open. The consumer is too slow, or a load balancer spreads its calls, so such handovers would only delay deliveries.
 */
const NO_KEPT_WAIT_MS = 5_000;

type CallIds = Pick<PullDeliveriesRequest, "waitId" | "nextWaitId" | "abandonedWaitId">;

/** Asks for handovers, and makes sure that every long poll that may have deliveries is answered or abandoned. */
export interface WaitIds {
  /** Returns the ids for a new call. They count as unanswered until `noteResponse`. */
  beginCall(isWait: boolean): CallIds;
  noteResponse(sent: CallIds, response: PullDeliveriesResponse): void;
  noteFailure(): void;
  /** Whether the server has kept a long poll open, which the next call should resume. */
  hasKeptWait(): boolean;
  /** The id of the oldest long poll that was kept open or cut off, or 0. */
  firstUnanswered(): bigint;
}

export function createWaitIds(prefetches: boolean, blockedMs: () => number): WaitIds {
  /** A failed call leaves up to two ids. Each later call abandons one, and creates no new id unless it resumes a kept long poll. */
  const unanswered = new Set<bigint>();
  const firstUnanswered = (): bigint => unanswered.values().next().value ?? 0n;
  let hasKeptWait = false;
  /** What the last call allowed. The next call can reach another server, so earlier ones do not count. */
  let [handsOver, keepsWaits] = [false, false];
  let [seenBlockedMs, noHandoverUntil, noKeptWaitUntil] = [0, 0, 0];

  function newId(): bigint {
    const id = crypto.getRandomValues(new BigInt64Array(1))[0]!;
    unanswered.add(id);
    return id;
  }

  /** Deliveries that are handed to a blocked process wait for it, although other consumers may be idle. */
  function wantsHandover(isWait: boolean): boolean {
    const totalMs = blockedMs();
    if (totalMs - seenBlockedMs >= LONG_BLOCK_MS) noHandoverUntil = performance.now() + NO_HANDOVER_MS;
    if (isWait) seenBlockedMs = totalMs;
    return handsOver && prefetches && performance.now() >= noHandoverUntil;
  }

  return {
    firstUnanswered,
    hasKeptWait: () => hasKeptWait,
    beginCall(isWait) {
      const ids = { waitId: 0n, nextWaitId: 0n, abandonedWaitId: firstUnanswered() };
      const resumes = isWait && hasKeptWait;
      hasKeptWait = false;
      if (!wantsHandover(isWait) || (unanswered.size > 0 && !resumes)) return ids;
      // With the same id in both fields, any server that does not have this long poll open abandons it.
      if (isWait) ids.waitId = resumes ? ids.abandonedWaitId : newId();
      if (keepsWaits && performance.now() >= noKeptWaitUntil) ids.nextWaitId = newId();
      return ids;
    },
    noteResponse({ waitId, nextWaitId, abandonedWaitId }, { waitKept, mayHandOver, mayKeepWait }) {
      [handsOver, keepsWaits] = [mayHandOver, mayKeepWait];
      unanswered.delete(waitId);
      unanswered.delete(abandonedWaitId);
      if (!waitKept) unanswered.delete(nextWaitId);
      hasKeptWait = waitKept;
      if (nextWaitId !== 0n && !mayKeepWait) noKeptWaitUntil = performance.now() + NO_KEPT_WAIT_MS;
    },
    noteFailure() {
      [handsOver, keepsWaits] = [false, false];
    },
  };
}
