import { type Timer, type Timers } from "../timers.ts";

/**
 * How long a place is kept for a producer that was told of it and has not published yet, in milliseconds; and before an
 * event was seen, when there is but one place at a time.
 */
const RESERVATION_MS = 1_000;
const FIRST_RESERVATION_MS = 10;

/** How much a buffer holds, or may hold. */
interface Size {
  readonly events: number;
  readonly bytes: number;
}

/** Places in a buffer, given to those who wait for one in the order of their asking. */
export interface BufferSlots {
  /** Whether the buffer itself has no room, whatever is kept. */
  readonly isFull: boolean;
  /** Resolves when there is a place, which is then kept for a while. Never rejects. */
  ready(): Promise<void>;
  /** To be called when an event of so many bytes has taken a place: the longest kept, where one is. */
  take(bytes: number): void;
  /** To be called when the buffer has become emptier. */
  free(): void;
  /** Lets everybody through, from now on. */
  open(): void;
}

/** The places of a buffer, whose size is asked for when it matters. */
export function createBufferSlots(limits: Size, size: () => Size, timers: Timers): BufferSlots {
  const waiters = new Set<() => void>();
  /** Until when each place that was given is kept, by performance.now(). */
  const reservations: number[] = [];
  /**
   * Of the largest event that was seen: what an event that is yet to come may have. Before the first, all there is; nothing
   * where that has no end, for 0 times Infinity is NaN.
   */
  let largest = limits.bytes === Infinity ? 0 : limits.bytes;
  let hasSeenOne = false;
  let isOpen = false;
  let timer: Timer | undefined;

  const hasRoom = (reserved: number): boolean => {
    const { events, bytes } = size();
    return events + reserved < limits.events && bytes + reserved * largest < limits.bytes;
  };
  const grant = (): void => {
    const now = performance.now();
    for (const wake of waiters) {
      if (!isOpen && !hasRoom(reservations.length)) break;
      waiters.delete(wake);
      reservations.push(now + (hasSeenOne ? RESERVATION_MS : FIRST_RESERVATION_MS));
      wake();
    }
    timers.clear(timer);
    timer =
      waiters.size > 0 && reservations.length > 0
        ? timers.set(Math.max(0, reservations[0]! - now), expire)
        : undefined;
  };
  /** By a timer alone: whoever was given a place in the turn before has had the time to take it, however long that took. */
  const expire = (): void => {
    const now = performance.now();
    while (reservations.length > 0 && reservations[0]! <= now) reservations.shift();
    grant();
  };

  return {
    get isFull() {
      return !hasRoom(0);
    },
    ready: () =>
      new Promise((resolve) => {
        waiters.add(resolve);
        grant();
      }),
    take(bytes) {
      largest = hasSeenOne ? Math.max(largest, bytes) : bytes;
      hasSeenOne = true;
      reservations.shift();
      grant();
    },
    free: grant,
    open() {
      isOpen = true;
      grant();
    },
  };
}
