import { type Timer, type Timers } from "../timers.ts";

/**
 * How long a slot stays reserved for a producer that has not published yet. The wait is shorter before the first event,
 * because only one slot is granted at a time then.
 */
const RESERVATION_MS = 1_000;
const FIRST_RESERVATION_MS = 10;

/** The current or maximum size of a buffer. */
interface Size {
  readonly events: number;
  readonly bytes: number;
}

/** Grants buffer slots to waiting producers, first come, first served. */
export interface BufferSlots {
  /** Whether the buffer is full, ignoring reservations. */
  readonly isFull: boolean;
  /** Resolves when a slot is free, and reserves it for a short time. Never rejects. */
  ready(): Promise<void>;
  /** Call when an event of this size enters the buffer. It uses up the oldest reservation, if there is one. */
  take(bytes: number): void;
  /** Call when an event leaves the buffer. */
  free(): void;
  /** Lets all current and future waiters through. */
  open(): void;
}

/** Creates the slots of a buffer whose current size is returned by `size`. */
export function createBufferSlots(limits: Size, size: () => Size, timers: Timers): BufferSlots {
  const waiters = new Set<() => void>();
  /** When each reservation expires, by performance.now(). */
  const reservations: number[] = [];
  /**
   * The size assumed for a reserved slot: the largest event so far. Before the first event it is the whole buffer, or 0
   * if the buffer is unlimited, because 0 * Infinity is NaN.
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
  /**
   * Runs only from a timer, so that a producer woken earlier has had a chance to run, however busy the event loop was.
   */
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
