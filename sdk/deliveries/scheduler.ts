import { type Timer, MAX_TIMER_MS, pause } from "../timers.ts";
import { type Batcher } from "./batcher.ts";
import { PostponeDelivery } from "./errors.ts";
import { type EventLoopWatch } from "./event-loop.ts";
import { type DeliveryCall, type HandlerCall } from "./handler.ts";
import { type Lease, type LeaseKeeper } from "./leases.ts";
import { MAX_BATCH } from "./result-queue.ts";

const DEFAULT_CONCURRENCY = 10;
/** A consumer prefetches what its handlers can finish in this time. */
const PREFETCH_MS = 200;
/** A delivery that has not begun after this long is released. One that had to wait for its batch is rechecked instead. */
const MAX_WAIT_MS = 500;
/** How long an isolated delivery waits for the others to finish, and how long it then holds up new ones. */
const ISOLATION_MS = 1_000;
/** After the event loop was blocked, new handlers wait for this long at most until Weir has the results so far. */
const CATCH_UP_MS = 1_000;
/** How often MAX_WAIT_MS, ISOLATION_MS and CATCH_UP_MS are checked while one of them applies. */
const TICK_MS = 25;
/** A handler is quick if it usually takes less than this. */
const QUICK_MS = 20;
/** Pulling pauses while this many results have not reached Weir. */
const MAX_UNSENT = 2 * MAX_BATCH;
/** Further abandoned handlers keep their slots, so that they cannot fill the memory. */
const MAX_ABANDONED = 100;
const MAX_ABANDONED_BATCHES = 10;

/** A pulled delivery. */
export interface Task {
  readonly name: string;
  readonly isIsolated: boolean;
  /** It may begin only after the task before it has succeeded, or in the same batch. */
  readonly continuesRun: boolean;
  readonly mayRelease: boolean;
  /** By `performance.now()`. */
  readonly receivedAt: number;
  readonly lease: Lease;
  readonly call: DeliveryCall;
}

/** How many deliveries to pull. */
export interface Demand {
  readonly maxCount: number;
  readonly prefetchCount: number;
  /** How many of them may have the same order key. Default 1. */
  readonly maxRunLength?: number;
}

/** Decides when a consumer's deliveries begin, and how many more it should pull. */
export interface Scheduler {
  /** Whether it may hold more deliveries than it has handlers. */
  readonly prefetches: boolean;
  add(tasks: readonly Task[]): void;
  /** Undefined if nothing should be pulled now. `ackCount` is the number of acknowledgements that the pull would carry. */
  demand(ackCount?: number): Demand | undefined;
  /** Whether something waits until Weir has the results so far. */
  awaitsResults(): boolean;
  /** How long it is worth waiting for the result of a quick handler. 0 if none is running. */
  resultExpectedMs(): number;
  /** Whether a handler is running. */
  isHandling(): boolean;
  /** Whether nothing is left but abandoned handlers. */
  isIdle(): boolean;
  /** From now on, releases deliveries instead of beginning them, where it may. */
  stop(): void;
  /** Gives up on every delivery, and reports those whose handlers are running. */
  abandonAll(reason: Error): void;
}

export interface SchedulerOptions extends Pick<EventLoopWatch, "blockedMs">, Pick<LeaseKeeper, "recheck"> {
  readonly concurrency: number | undefined;
  readonly prefetch: boolean | undefined;
  readonly maxLeaseMs: number;
  /** Without it, each call of the handler has one delivery. */
  readonly batcher?: Batcher | undefined;
  /** Called whenever `demand`, `awaitsResults` or `isIdle` may have changed. */
  readonly onChange: () => void;
}

export function createScheduler(options: SchedulerOptions): Scheduler {
  const { concurrency, maxLeaseMs, blockedMs, onChange, batcher } = options;
  const prefetches = options.prefetch ?? concurrency === undefined;
  const slots = concurrency ?? DEFAULT_CONCURRENCY;
  /** The tasks that have not begun, each with the one before it in its run. */
  let waiting = new Map<Task, Task | undefined>();
  /** When a task last waited for Weir to confirm its lease. That wait does not count, or a slow network would let none begin. */
  const unconfirmedAt = new WeakMap<Task, number>();
  /** When Weir last answered a recheck of a task. Infinity during one, so that a slow answer does not get the task released. */
  const recheckedAt = new WeakMap<Task, number>();
  let isRechecking = false;
  const succeeded = new WeakSet<Task>();
  /** The tasks that have a slot. */
  const active = new Set<Task>();
  const activeCalls = new Set<HandlerCall>();
  const abandonedCalls = new Set<HandlerCall>();
  /** By name, a function that abandons each running handler. */
  const running = new Map<string, (reason: Error) => void>();
  /** The names of the deliveries whose handlers were abandoned, and have not returned. */
  const abandoned = new Set<string>();
  const unsent = new Set<Task>();
  /** Nothing is pulled until this task has ended, or until this time. */
  let isolation: { readonly task: Task; readonly until: number } | undefined;
  /** No handler begins until Weir has all results, or until this time. */
  let catchUpUntil: number | undefined;
  let seenBlockedMs = 0;
  let meanMs: number | undefined;
  let lastStartedAt = 0;
  let prefetch = 0;
  let isStopping = false;
  let tick: Timer | undefined;

  const maxAbandoned = batcher ? MAX_ABANDONED_BATCHES : MAX_ABANDONED;
  const freeSlots = (): number => slots - activeCalls.size - Math.max(0, abandonedCalls.size - maxAbandoned);
  const batchSize = (): number => batcher?.size() ?? 1;
  const mayBegin = (): boolean => freeSlots() > 0 && catchUpUntil === undefined && !isRechecking;
  const isStale = (task: Task, now: number): boolean =>
    now - (recheckedAt.get(task) ?? task.receivedAt) >= MAX_WAIT_MS;
  const perHandler = (): number => Math.min(Math.floor(PREFETCH_MS / meanMs!), MAX_BATCH);
  const awaitsResults = (): boolean =>
    isStopping || isolation !== undefined || catchUpUntil !== undefined || unsent.size >= MAX_UNSENT;

  function advance(): void {
    let delayMs = TICK_MS;
    if (batcher?.isInOutage()) holdFew(batcher);
    for (let ready = dispatch(); batcher && ready.size > 0 && mayBegin(); ready = dispatch()) {
      const next = batcher.next(ready, !isStopping && isolation === undefined && waiting.size < batchSize());
      if (typeof next === "number") {
        delayMs = Math.min(delayMs, next);
        break;
      }
      begin(next);
    }
    if (isolation !== undefined && performance.now() >= isolation.until) isolation = undefined;
    if (waiting.size > 0 || isolation !== undefined || catchUpUntil !== undefined)
      tick ??= setTimeout(onTick, delayMs);
    onChange();
  }

  /** Keeps one task for each slot. If only one group's events fail, Weir's turns then bring the others' events forward. */
  function holdFew({ canRelease }: Batcher): void {
    prefetch = 0;
    const rest = [...waiting.keys()].slice(slots).filter(({ isIsolated }) => !isIsolated);
    if (canRelease && rest.length > 0)
      void settle(rest, Promise.all(rest.map(({ lease }) => lease.release())));
  }

  /** Calls the handler, unless a batch has waited so long that its events may have been erased or cancelled. */
  function begin(tasks: readonly Task[]): void {
    const now = performance.now();
    const firstStale = batcher ? tasks.findIndex((task) => isStale(task, now)) : -1;
    if (firstStale === 0) return void recheck(tasks);
    // Tasks that arrived during a slow recheck are left for the next batch, or this one might never begin.
    void run(firstStale < 0 ? tasks : tasks.slice(0, firstStale));
    checkEventLoop(true);
  }

  async function recheck(tasks: readonly Task[]): Promise<void> {
    isRechecking = true;
    for (const task of tasks) recheckedAt.set(task, Infinity);
    await options.recheck(tasks.map(({ lease }) => lease));
    for (const task of tasks) recheckedAt.set(task, performance.now());
    isRechecking = false;
    advance();
  }

  /** Begins or gives up the waiting tasks whose time has come. Those that could begin in a batch are returned instead. */
  function dispatch(): Map<Task, Task | undefined> {
    const ready = new Map<Task, Task | undefined>();
    let now = performance.now();
    checkEventLoop(unsent.size > 0);
    for (const [task, previous] of waiting) {
      const waitedMs =
        now -
        (unconfirmedAt.get(task) ?? task.receivedAt) -
        (task.isIsolated ? ISOLATION_MS : (batcher?.maxWaitMs ?? 0));
      const unfinished = previous !== undefined && !succeeded.has(previous) ? previous : undefined;
      // A suspect that was released would come back in a full batch, so the search for the bad event might never end.
      // An isolated delivery makes the partial batch begin, and would be released each time if that is slow.
      const mustKeep = batcher !== undefined && (batcher.isSuspect(task) || task.isIsolated);
      const shouldRelease = mustKeep
        ? isStopping
        : task.mayRelease && (isStopping || (waitedMs >= MAX_WAIT_MS && isStale(task, now)));
      const isAlone = waiting.size + active.size + unsent.size === 1;
      // A lease that has run out is released too. Unless Weir has already recorded the expiry, the delivery
      // then loses no attempt.
      if (task.lease.signal.aborted || shouldRelease) {
        prefetch = 0;
        void settle([task], task.lease.release());
      } else if (!task.lease.isConfirmed()) unconfirmedAt.set(task, now);
      else if (unfinished !== undefined && !ready.has(unfinished)) {
        if (!waiting.has(unfinished) && !active.has(unfinished)) void settle([task], task.lease.release());
      } else if (abandoned.has(task.name)) {
        if (unfinished !== undefined) continue;
        const error = new Error("The handler of an earlier attempt is still running.");
        void settle([task], task.lease.fail(error));
        task.call.giveUp(error);
      } else if (!mayBegin()) break;
      else if (running.has(task.name)) continue;
      else if (batcher && !task.isIsolated) ready.set(task, unfinished);
      else if (!task.isIsolated || isAlone || waitedMs >= 0) {
        begin([task]);
        now = performance.now();
      }
    }
    return ready;
  }

  /**
   * Holds new handlers back if the event loop was blocked. A series of handlers that block it would otherwise
   * keep all results and lease extensions from being sent.
   */
  function checkEventLoop(mayHaveResults: boolean): void {
    const totalMs = blockedMs();
    if (totalMs > seenBlockedMs && mayHaveResults) catchUpUntil = performance.now() + CATCH_UP_MS;
    seenBlockedMs = totalMs;
  }

  function onTick(): void {
    tick = undefined;
    if (unsent.size === 0 || performance.now() >= (catchUpUntil ?? 0)) catchUpUntil = undefined;
    advance();
  }

  async function run(tasks: readonly Task[]): Promise<void> {
    const first = tasks[0]!;
    const call = tasks.length === 1 ? first.call : batcher!.combine(tasks.map((task) => task.call));
    const places = tasks.map((task) => [task, waiting.get(task)] as const);
    const startedAt = performance.now();
    lastStartedAt = startedAt;
    const limit = setTimeout(
      () =>
        abandon(new Error(`The handler ran longer than maxLeaseMs (${maxLeaseMs} ms), and is abandoned.`)),
      Math.min(maxLeaseMs, MAX_TIMER_MS),
    );
    function abandon(reason: Error): void {
      clearTimeout(limit);
      freeSlot();
      abandonedCalls.add(call);
      for (const { name, lease } of tasks) {
        running.delete(name);
        abandoned.add(name);
        lease.abandon(reason);
      }
      call.giveUp(reason);
      advance();
    }
    function freeSlot(): void {
      activeCalls.delete(call);
      for (const task of tasks) active.delete(task);
    }
    activeCalls.add(call);
    for (const task of tasks) {
      waiting.delete(task);
      active.add(task);
      running.set(task.name, abandon);
    }
    if (first.isIsolated) isolation = { task: first, until: startedAt + ISOLATION_MS };

    const failure = await call.run().then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    clearTimeout(limit);
    const wasAbandoned = abandonedCalls.delete(call);
    for (const { name } of tasks) {
      running.delete(name);
      abandoned.delete(name);
    }
    const pauseMs = batcher?.record(tasks, failure) ?? 0;
    if (failure === undefined) {
      void settle(tasks, Promise.all(tasks.map(({ lease }) => lease.ack())));
      for (const task of tasks) if (!task.lease.signal.aborted) succeeded.add(task);
    } else if (tasks.length > 1) {
      call.report(failure.error);
      // Releasing an abandoned batch would record no attempt, so it could time out again without end.
      if (!wasAbandoned) waiting = new Map([...places, ...waiting]);
    } else {
      const sent = settle(tasks, first.lease.fail(failure.error));
      if (!(failure.error instanceof PostponeDelivery)) call.report(failure.error);
      // Each failure is a call of its own, and keeping the slot limits their number.
      await sent;
      if (pauseMs > 0) await pause(pauseMs);
    }
    freeSlot();
    adjustPrefetch(tasks, performance.now() - startedAt);
    advance();
  }

  async function settle(tasks: readonly Task[], sending: Promise<unknown>): Promise<void> {
    for (const task of tasks) {
      waiting.delete(task);
      unsent.add(task);
    }
    await sending;
    for (const task of tasks) unsent.delete(task);
    if (isolation?.task === tasks[0]) isolation = undefined;
    advance();
  }

  /**
   * `prefetch` starts at 0 and grows by one for each handled delivery, which about doubles it with each pull.
   * So a consumer that crashes soon after its start costs few deliveries an attempt.
   */
  function adjustPrefetch(tasks: readonly Task[], durationMs: number): void {
    const { mayRelease, isIsolated } = tasks[0]!;
    meanMs = 0.9 * (meanMs ?? durationMs) + 0.1 * durationMs;
    if (isIsolated) return;
    const limit = Math.min(slots * perHandler() * batchSize(), Math.max(MAX_BATCH, batchSize()));
    prefetch = prefetches && mayRelease ? Math.min(prefetch + tasks.length, limit) : 0;
  }

  return {
    prefetches,
    add(tasks) {
      for (const [index, task] of tasks.entries()) {
        waiting.set(task, task.continuesRun ? tasks[index - 1] : undefined);
        if (task.isIsolated) isolation = { task, until: task.receivedAt + 2 * ISOLATION_MS };
      }
      advance();
    },
    demand(ackCount = 0) {
      const unsentCount = Math.max(0, unsent.size - ackCount);
      const free = freeSlots() * batchSize() - waiting.size - (prefetches ? 0 : unsentCount);
      if (awaitsResults() || free + prefetch / 2 <= 0 || batcher?.hasRoom(waiting.keys()) === false)
        return undefined;
      const maxCount = Math.min(Math.max(free, 1), MAX_BATCH);
      const prefetchCount = Math.min(free + prefetch, MAX_BATCH) - maxCount;
      return {
        maxCount,
        prefetchCount,
        ...(options.prefetch && prefetch > 0 && { maxRunLength: perHandler() }),
        ...(options.prefetch && batcher && { maxRunLength: Math.min(batchSize() + prefetch, MAX_BATCH) }),
      };
    },
    awaitsResults,
    resultExpectedMs: () =>
      running.size > 0 && (meanMs ?? 0) < QUICK_MS
        ? Math.max(0, lastStartedAt + QUICK_MS - performance.now())
        : 0,
    isHandling: () => running.size > 0,
    isIdle: () => waiting.size + active.size + unsent.size === 0,
    stop() {
      isStopping = true;
      advance();
    },
    abandonAll(reason) {
      for (const { lease } of waiting.keys()) lease.abandon(reason);
      waiting.clear();
      for (const abandon of running.values()) abandon(reason);
      clearTimeout(tick);
    },
  };
}
