import { type Timer, MAX_TIMER_MS } from "../timers.ts";
import { type HandlerCall } from "./handler.ts";
import { type Lease, MAX_BATCH } from "./leases.ts";

const DEFAULT_CONCURRENCY = 10;
/** A consumer prefetches what its handlers can finish in this time. */
const PREFETCH_MS = 200;
/** A delivery that has not begun after this long is released. */
const MAX_WAIT_MS = 500;
/** How long an isolated delivery waits for the others to finish, and how long it then holds up new ones. */
const ISOLATION_MS = 1_000;
/** How often those two limits are checked while a delivery is subject to one. */
const TICK_MS = 25;
/** Pulling pauses while this many results have not reached Weir. */
const MAX_UNSENT = 2 * MAX_BATCH;
/** Further abandoned handlers keep their slots, so that they cannot fill the memory. */
const MAX_ABANDONED = 100;

/** A pulled delivery. */
export interface Task {
  readonly name: string;
  readonly isIsolated: boolean;
  readonly mayRelease: boolean;
  /** By `performance.now()`. */
  readonly receivedAt: number;
  readonly lease: Lease;
  readonly call: HandlerCall;
}

/** How many deliveries to pull. */
export interface Demand {
  readonly maxCount: number;
  readonly prefetchCount: number;
}

/** Decides when a consumer's deliveries begin, and how many more it should pull. */
export interface Scheduler {
  add(tasks: readonly Task[]): void;
  /** Undefined if nothing should be pulled now. */
  demand(): Demand | undefined;
  /** Whether nothing is left but abandoned handlers. */
  isIdle(): boolean;
  /** From now on, releases deliveries instead of beginning them, where it may. */
  stop(): void;
  /** Gives up on every delivery, and reports those whose handlers are running. */
  abandonAll(reason: Error): void;
}

export interface SchedulerOptions {
  /** If set, it limits all that is held, so nothing is prefetched. */
  readonly concurrency: number | undefined;
  readonly maxLeaseMs: number;
  /** Called whenever `demand` or `isIdle` may have changed. */
  readonly onChange: () => void;
}

export function createScheduler({ concurrency, maxLeaseMs, onChange }: SchedulerOptions): Scheduler {
  const slots = concurrency ?? DEFAULT_CONCURRENCY;
  const waiting = new Set<Task>();
  /** The tasks that have a slot. */
  const active = new Set<Task>();
  /** By name, a function that abandons each running handler. */
  const running = new Map<string, (reason: Error) => void>();
  /** The names of the deliveries whose handlers were abandoned, and have not returned. */
  const abandoned = new Set<string>();
  const unsent = new Set<Task>();
  /** Nothing is pulled until this task has ended, or until this time. */
  let isolation: { readonly task: Task; readonly until: number } | undefined;
  let meanMs: number | undefined;
  let prefetch = 0;
  let isStopping = false;
  let tick: Timer | undefined;

  const freeSlots = (): number => slots - active.size - Math.max(0, abandoned.size - MAX_ABANDONED);

  function advance(): void {
    for (const task of waiting) {
      const waitedMs = performance.now() - task.receivedAt - (task.isIsolated ? ISOLATION_MS : 0);
      const isAlone = waiting.size + active.size + unsent.size === 1;
      if (task.lease.signal.aborted) waiting.delete(task);
      else if (abandoned.has(task.name)) {
        const error = new Error("The handler of an earlier attempt is still running.");
        void settle(task, task.lease.fail(error));
        task.call.report(error);
      } else if (task.mayRelease && (isStopping || waitedMs >= MAX_WAIT_MS)) {
        prefetch = 0;
        void settle(task, task.lease.release());
      } else if (freeSlots() <= 0) break;
      else if (!running.has(task.name) && (!task.isIsolated || isAlone || waitedMs >= 0)) void run(task);
    }
    if (isolation !== undefined && performance.now() >= isolation.until) isolation = undefined;
    if (waiting.size > 0 || isolation !== undefined)
      tick ??= setTimeout(() => {
        tick = undefined;
        advance();
      }, TICK_MS);
    onChange();
  }

  async function run(task: Task): Promise<void> {
    const { name, lease, call } = task;
    const startedAt = performance.now();
    const limit = setTimeout(
      () =>
        abandon(new Error(`The handler ran longer than maxLeaseMs (${maxLeaseMs} ms), and is abandoned.`)),
      Math.min(maxLeaseMs, MAX_TIMER_MS),
    );
    function abandon(reason: Error): void {
      clearTimeout(limit);
      running.delete(name);
      abandoned.add(name);
      active.delete(task);
      lease.abandon(reason);
      call.report(reason);
      advance();
    }
    waiting.delete(task);
    active.add(task);
    running.set(name, abandon);
    if (task.isIsolated) isolation = { task, until: startedAt + ISOLATION_MS };

    const failure = await call.run().then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    clearTimeout(limit);
    running.delete(name);
    abandoned.delete(name);
    const sent = settle(task, failure ? lease.fail(failure.error) : lease.ack());
    if (failure) {
      call.report(failure.error);
      // Each failure is a call of its own, and keeping the slot limits their number.
      await sent;
    }
    active.delete(task);
    adjustPrefetch(task, performance.now() - startedAt);
    advance();
  }

  async function settle(task: Task, sending: Promise<void>): Promise<void> {
    waiting.delete(task);
    unsent.add(task);
    await sending;
    unsent.delete(task);
    if (isolation?.task === task) isolation = undefined;
    advance();
  }

  /** Growing by one for each delivery doubles it with each pull, so a consumer that crashes early has held few. */
  function adjustPrefetch({ mayRelease, isIsolated }: Task, durationMs: number): void {
    meanMs = 0.9 * (meanMs ?? durationMs) + 0.1 * durationMs;
    const isAllowed = concurrency === undefined && mayRelease && !isIsolated;
    prefetch = isAllowed ? Math.min(prefetch + 1, slots * Math.floor(PREFETCH_MS / meanMs), MAX_BATCH) : 0;
  }

  return {
    add(tasks) {
      for (const task of tasks) {
        waiting.add(task);
        if (task.isIsolated) isolation = { task, until: task.receivedAt + 2 * ISOLATION_MS };
      }
      advance();
    },
    demand() {
      const free = freeSlots() - waiting.size - (concurrency === undefined ? 0 : unsent.size);
      if (isolation !== undefined || unsent.size >= MAX_UNSENT || free + prefetch / 2 <= 0) return undefined;
      const maxCount = Math.min(Math.max(free, 1), MAX_BATCH);
      return { maxCount, prefetchCount: Math.min(free + prefetch, MAX_BATCH) - maxCount };
    },
    isIdle: () => waiting.size + active.size + unsent.size === 0,
    stop() {
      isStopping = true;
      advance();
    },
    abandonAll(reason) {
      for (const { lease } of waiting) lease.abandon(reason);
      waiting.clear();
      for (const abandon of running.values()) abandon(reason);
      clearTimeout(tick);
    },
  };
}
