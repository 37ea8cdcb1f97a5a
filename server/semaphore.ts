/** What holds a number of things back to so many at once. Times are milliseconds. */
export interface SemaphoreOptions {
  /** How many run at once. */
  readonly concurrency: number;
  /** How many may wait for their turn. */
  readonly queue: number;
  /** How long one may wait. */
  readonly waitMs: number;
}

/** What may wait: whatever is "later" goes after all that is "soon", and gives its place in a full queue to it. */
export type Priority = "soon" | "later";

/** Gives turns in the order of asking, the urgent ones first. */
export interface Semaphore {
  /**
   * Waits for a turn, which lasts until it is disposed of; undefined where the queue is full or the wait was too long.
   * Rejects with the signal's reason where that is raised first.
   *
   * @param priority "soon" unless said otherwise.
   */
  acquire(signal: AbortSignal, priority?: Priority): Promise<Disposable | undefined>;
  /** How many wait now. */
  readonly waiting: number;
}

/** Ends a wait, with a turn or without. */
type Waiter = (permit?: Disposable) => void;

/** Turns, none of which is taken. */
export function createSemaphore({ concurrency, queue, waitMs }: SemaphoreOptions): Semaphore {
  let running = 0;
  const waiting: Readonly<Record<Priority, Set<Waiter>>> = { soon: new Set(), later: new Set() };
  const waitingCount = (): number => waiting.soon.size + waiting.later.size;

  const createPermit = (): Disposable => {
    let held = true;
    return {
      [Symbol.dispose]() {
        if (!held) return;
        held = false;
        const [next] = waiting.soon.size > 0 ? waiting.soon : waiting.later;
        if (next === undefined) running -= 1;
        else next(createPermit());
      },
    };
  };

  return {
    async acquire(signal, priority = "soon") {
      signal.throwIfAborted();
      if (running < concurrency) {
        running += 1;
        return createPermit();
      }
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
