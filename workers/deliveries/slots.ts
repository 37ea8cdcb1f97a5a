import { takeFirst } from "./take-first.ts";

/** A worker's bounded share of connections for one lane. */
export interface SlotPool {
  /**
   * Whether a webhook that already holds `held` slots may take more. If not, `onFree` is called once, when slots are
   * released and it is among the longest waiting. A webhook may hold only as many slots as remain free, so a few stuck endpoints cannot take them all.
   */
  isAvailable(held: number, onFree: () => void): boolean;
  acquire(slots: number): void;
  release(slots: number): void;
  readonly used: number;
}

/** A request takes one slot for each of these in its payload, so the pool also limits memory. */
const SLOT_BYTES = 256 * 1024;

/** Waking every waiting webhook after every request would cost more than the requests. */
const WOKEN_AT_ONCE = 8;

/** The slots that a request with this payload takes. */
export function slotsFor(payloadBytes: number): number {
  return Math.max(1, Math.ceil(payloadBytes / SLOT_BYTES));
}

/** @param reserved every webhook may hold this many slots, even if the pool is exhausted. */
export function createSlotPool(capacity: number, reserved: number): SlotPool {
  let used = 0;
  const waiting = new Set<() => void>();
  return {
    get used() {
      return used;
    },
    isAvailable(held, onFree) {
      if (held < reserved || held < capacity - used) return true;
      waiting.add(onFree);
      return false;
    },
    acquire(slots) {
      used += slots;
    },
    release(slots) {
      used -= slots;
      // In order of arrival. Those that still get nothing join the end again.
      for (const onFree of takeFirst(waiting, WOKEN_AT_ONCE)) onFree();
    },
  };
}
