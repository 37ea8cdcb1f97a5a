/** The limits of a {@link Semaphore}. */
export interface SemaphoreOptions {
  /** The number of permits. */
  readonly concurrency: number;
  /** How many callers may wait for a permit. */
  readonly queue: number;
  /** How long a caller may wait, in milliseconds. */
  readonly waitMs: number;
}

/** "soon" waiters are served first, and one evicts the newest "later" waiter if the queue is full. */
export type Priority = "soon" | "later";

/** A semaphore with a limited wait queue, first in, first out within each priority. */
export interface Semaphore {
  /**
   * Waits for a permit; dispose it to release it. Resolves to undefined if the queue is full or the wait times out.
   * Rejects with the signal's reason if it is aborted first.
   *
   * @param priority defaults to "soon".
   * @param waitMs replaces the semaphore's `waitMs` for this caller.
   */
  acquire(signal: AbortSignal, priority?: Priority, waitMs?: number): Promise<Disposable | undefined>;
  /** Takes a permit if one is free now. */
  tryAcquire(): Disposable | undefined;
  /** The number of waiting callers. */
  readonly waiting: number;
}

/** A semaphore, or a share of one, as those who take its permits see it. */
export type Permits = Pick<Semaphore, "acquire">;

/** Ends a wait, with or without a permit. */
type Waiter = (permit?: Disposable) => void;

/** Creates a semaphore with all permits available. */
export function createSemaphore({ concurrency, queue, waitMs: usualWaitMs }: SemaphoreOptions): Semaphore {
  let running = 0;
  const waiting: Readonly<Record<Priority, Set<Waiter>>> = { soon: new Set(), later: new Set() };
  const waitingCount = (): number => waiting.soon.size + waiting.later.size;

  const createPermit = (): Disposable => {
    let isReleased = false;
    return {
      [Symbol.dispose]() {
        if (isReleased) return;
        isReleased = true;
        const [next] = waiting.soon.size > 0 ? waiting.soon : waiting.later;
        if (next === undefined) running -= 1;
        else next(createPermit());
      },
    };
  };

  const tryAcquire = (): Disposable | undefined => {
    if (running >= concurrency) return undefined;
    running += 1;
    return createPermit();
  };

  return {
    tryAcquire,
    async acquire(signal, priority = "soon", waitMs = usualWaitMs) {
      signal.throwIfAborted();
      const free = tryAcquire();
      if (free !== undefined) return free;
      if (waitingCount() >= queue) {
        const last = priority === "soon" ? [...waiting.later].at(-1) : undefined;
        if (last === undefined) return undefined;
        last();
      }
      return new Promise((resolve, reject) => {
        const dequeue = (): void => {
          waiting[priority].delete(waiter);
          clearTimeout(timer);
          signal.removeEventListener("abort", onAbort);
        };
        const waiter: Waiter = (permit) => {
          dequeue();
          resolve(permit);
        };
        const onAbort = (): void => {
          dequeue();
          reject(signal.reason as Error);
        };
        const timer = setTimeout(waiter, waitMs);
        signal.addEventListener("abort", onAbort, { once: true });
        waiting[priority].add(waiter);
      });
    },
    get waiting() {
      return waitingCount();
    },
  };
}

/** Returns a function that says how many of these milliseconds are left, so that several waits can share one limit. */
export function countDown(ms: number): () => number {
  const deadline = performance.now() + ms;
  return () => Math.max(0, deadline - performance.now());
}
