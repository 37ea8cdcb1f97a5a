import { MAX_TIMER_MS, type Timer } from "../timers.ts";
import { pause } from "../waits.ts";
import { createBatchSizer } from "./batch-size.ts";
import { type EventLoopWatch } from "./event-loop.ts";
import { type LeaseKeeper } from "./leases/leases.ts";
import { ISOLATION_MS, MAX_BATCH_BYTES, nextStep, type Snapshot, type Step } from "./next-step.ts";
import { MAX_BATCH } from "./leases/result-queue.ts";
import { type Task, type TaskState } from "./task.ts";
import { type CallResult, judge, judgeInterrupted, type Verdicts } from "./verdicts.ts";

// The scheduler keeps the tasks by state, and carries out two decisions that are made elsewhere: what to do with the tasks
// that have not begun (next-step.ts), and what a call's result means for its tasks (verdicts.ts).

/** A consumer prefetches what its handlers can finish in this time. */
const PREFETCH_MS = 200;
/** After the event loop was blocked, new handlers wait for this long at most until Weir has the results so far. */
const CATCH_UP_MS = 1_000;
/** How often the decision is made again while it depends on the time. */
const TICK_MS = 25;
/** A handler is quick if it usually takes less than this. */
const QUICK_MS = 20;
/** How long a slot rests after its handler could not be called. The next call would probably meet the same trouble. */
const NOT_CALLED_PAUSE_MS = 1_000;
/** Pulling pauses while this many results have not reached Weir. */
const MAX_UNSENT = 2 * MAX_BATCH;
/** Further abandoned handlers keep their slots, so that they cannot fill the memory. */
const MAX_ABANDONED = 100;
const MAX_ABANDONED_BATCHES = 10;

/** How many deliveries to pull. */
export interface Demand {
  readonly maxCount: number;
  readonly prefetchCount: number;
  /** How many of them may have the same order key. Default 1. */
  readonly maxRunLength?: number;
}

/** One call of the application's handler. */
export interface Call {
  /** Calls the handler. It never rejects. */
  run(): Promise<CallResult>;
  /** Reports that the consumer no longer waits for it. */
  abandon(reason: Error): void;
  /** Passes the errors behind the verdicts to the application. */
  report(result: CallResult, verdicts: Verdicts): void;
}

/** Runs a consumer's tasks, and knows how many more it should pull. */
export interface Scheduler {
  /** Whether it may hold more deliveries than it has handlers. */
  readonly prefetches: boolean;
  /** Takes the tasks of a pull, which may be none. `isMoreDue` says whether that has left deliveries that are due. */
  add(tasks: readonly Task[], isMoreDue: boolean): void;
  /** Undefined if nothing should be pulled now. `ackCount` is the number of acknowledgements that the pull would carry. */
  demand(ackCount?: number): Demand | undefined;
  /** Whether something waits until Weir has the results so far. */
  awaitsResults(): boolean;
  /** How long it is worth waiting for the result of a quick handler. 0 if none is running. */
  resultExpectedMs(): number;
  /**
   * How much longer the running handlers should take, if they usually take less than `limitMs` and hardly vary. Otherwise 0,
   * as also if prefetched deliveries would take their place.
   */
  remainingMs(limitMs: number): number;
  /** Whether a handler is running. */
  isHandling(): boolean;
  /** Whether nothing is left but abandoned handlers that have no transaction to roll back. */
  isIdle(): boolean;
  /** From now on, releases deliveries instead of beginning them, where it can. */
  stop(): void;
  /** Aborts and reports the running handlers, and releases the deliveries that have not begun. */
  interrupt(reason: Error): void;
  /** Stops waiting for the interrupted calls, and gives their deliveries back. Their results are then ignored. */
  releaseInterrupted(): void;
  /** Gives up on every delivery, whose lease is left to expire. */
  abandonAll(reason: Error): void;
}

export interface SchedulerOptions
  extends
    Pick<EventLoopWatch, "blockedMs">,
    Pick<LeaseKeeper, "recheck" | "fail" | "backOff" | "releaseRunning"> {
  /** How many calls may run at once. */
  readonly slots: number;
  /** "runs" also asks for consecutive deliveries of an ordered key. */
  readonly prefetch: "none" | "deliveries" | "runs";
  /** The most tasks in a call, and how long a partial batch waits for more. */
  readonly maxSize: number;
  readonly maxWaitMs: number;
  readonly maxLeaseMs: number;
  /** With an inbox, an abandoned call ends once it has rolled back, even if its handler hangs. */
  readonly hasInbox: boolean;
  /** With an inbox, `maxLeaseMs` counts only from the first call of `startClock`, because a call may first wait for a permit. */
  readonly call: (tasks: readonly Task[], startClock: () => void) => Call;
  /** Called with blocked tasks that are given back. */
  readonly onBlocked: (tasks: readonly Task[]) => void;
  /** Called whenever `demand`, `awaitsResults` or `isIdle` may have changed. */
  readonly onChange: () => void;
}

export function createScheduler(options: SchedulerOptions): Scheduler {
  const { slots, maxSize, maxWaitMs, maxLeaseMs, blockedMs, onChange } = options;
  const [prefetches, isBatching] = [options.prefetch !== "none", maxSize > 1];
  const sizer = createBatchSizer(maxSize);
  const tasks: Record<Exclude<TaskState, "ended">, Set<Task>> = {
    waiting: new Set(),
    blocked: new Set(),
    checking: new Set(),
    running: new Set(),
    abandoned: new Set(),
    interrupted: new Set(),
    reporting: new Set(),
  };
  const inHandler = new Set<string>();
  /** The calls that have a slot, each with a function that interrupts it. */
  const calls = new Map<Call, (reason: Error) => void>();
  /** What holds up pulls and new calls. Each ends when its time is up, or earlier. */
  const holds: { isolation?: { readonly task: Task; readonly until: number }; catchUpUntil?: number } = {};
  /** What the consumer has learnt so far, which decides how much it pulls. */
  const pace = { meanMs: NaN, deviationMs: 0, lastStartedAt: 0, prefetch: 0, blockedMs: 0 };
  let lastPull = { isMoreDue: true, hasOnlyFailing: false };
  let abandonedCount = 0;
  let isStopping = false;
  let tick: Timer | undefined;
  let advancing: Promise<void> | undefined;

  const freeSlots = (): number =>
    slots - calls.size - Math.max(0, abandonedCount - (isBatching ? MAX_ABANDONED_BATCHES : MAX_ABANDONED));
  const notBegun = (): Task[] => [...tasks.waiting, ...tasks.blocked, ...tasks.checking];
  const isHeld = (): boolean => holds.isolation !== undefined || holds.catchUpUntil !== undefined;
  const awaitsResults = (): boolean => isStopping || isHeld() || tasks.reporting.size >= MAX_UNSENT;
  const perHandler = (): number => Math.min(Math.floor(PREFETCH_MS / pace.meanMs), MAX_BATCH);

  function move(moved: Iterable<Task>, state: TaskState): void {
    for (const task of moved) {
      if (task.state !== "ended") tasks[task.state].delete(task);
      task.state = state;
      if (state !== "ended") tasks[state].add(task);
      if ((state === "ended" || state === "blocked") && holds.isolation?.task === task)
        delete holds.isolation;
    }
  }

  /** Makes tasks wait again, ahead of those that came after them. */
  function putBack(returning: readonly Task[]): void {
    if (returning.length === 0) return;
    move(returning, "waiting");
    tasks.waiting = new Set([...returning, ...tasks.waiting]);
  }

  function snapshot(): Snapshot {
    return {
      now: performance.now(),
      date: Date.now(),
      waiting: tasks.waiting,
      blocked: tasks.blocked,
      inHandler,
      busyCount: tasks.running.size + tasks.reporting.size,
      slots,
      mayBegin: freeSlots() > 0 && holds.catchUpUntil === undefined && tasks.checking.size === 0,
      isStopping,
      isIsolating: holds.isolation !== undefined,
      isMoreDue: lastPull.isMoreDue,
      isBatching,
      batchSize: sizer.size(),
      batchWaitMs: maxWaitMs,
      isFailing: sizer.isFailing,
    };
  }

  function advance(): void {
    checkEventLoop(tasks.reporting.size > 0);
    let step = nextStep(snapshot());
    for (; step.kind !== "wait"; step = nextStep(snapshot())) take(step);
    if (performance.now() >= (holds.isolation?.until ?? 0)) delete holds.isolation;
    if (tasks.waiting.size + tasks.blocked.size > 0 || isHeld())
      tick ??= setTimeout(onTick, Math.min(TICK_MS, step.ms));
    onChange();
  }

  function take({ kind, tasks: chosen }: Exclude<Step, { kind: "wait" }>): void {
    switch (kind) {
      case "begin":
        void run(chosen);
        return checkEventLoop(true);
      case "recheck":
        return void recheck(chosen);
      case "release":
        pace.prefetch = 0;
        return void release(chosen);
      case "block":
        return move(chosen, "blocked");
      case "backOff":
        options.onBlocked(chosen);
        return void backOff(chosen);
    }
  }

  /**
   * Holds new handlers back if the event loop was blocked. A series of handlers that block it would otherwise
   * keep all results and lease extensions from being sent.
   */
  function checkEventLoop(mayHaveResults: boolean): void {
    const totalMs = blockedMs();
    if (totalMs > pace.blockedMs && mayHaveResults) holds.catchUpUntil = performance.now() + CATCH_UP_MS;
    pace.blockedMs = totalMs;
  }

  function onTick(): void {
    tick = undefined;
    if (tasks.reporting.size === 0 || performance.now() >= (holds.catchUpUntil ?? 0))
      delete holds.catchUpUntil;
    advance();
  }

  async function recheck(batch: readonly Task[]): Promise<void> {
    move(batch, "checking");
    await options.recheck(batch.map(({ lease }) => lease));
    for (const task of batch) task.checkedAt = performance.now();
    putBack(batch.filter(({ state }) => state === "checking"));
    advance();
  }

  async function run(batch: readonly Task[]): Promise<void> {
    const startedAt = (pace.lastStartedAt = performance.now());
    move(batch, "running");
    for (const { name } of batch) inHandler.add(name);
    if (batch[0]!.isIsolated) holds.isolation = { task: batch[0]!, until: startedAt + ISOLATION_MS };
    let state = "running" as "running" | "abandoned" | "interrupted" | "returned";
    let limit: Timer | undefined;
    function startClock(): void {
      if (state !== "running") return;
      limit ??= setTimeout(
        () =>
          abandon(new Error(`The handler ran longer than maxLeaseMs (${maxLeaseMs} ms), and is abandoned.`)),
        Math.min(maxLeaseMs, MAX_TIMER_MS),
      );
    }
    function abandon(reason: Error): void {
      state = "abandoned";
      calls.delete(call);
      abandonedCount += 1;
      move(batch, "abandoned");
      for (const { lease } of batch) lease.abandon(reason);
      call.abandon(reason);
      advance();
    }
    function interrupt(reason: Error): void {
      if (state !== "running") return;
      state = "interrupted";
      clearTimeout(limit);
      move(batch, "interrupted");
      for (const { lease } of batch) lease.interrupt(reason);
      call.abandon(reason);
    }
    if (!options.hasInbox) startClock();
    const call = options.call(batch, startClock);
    calls.set(call, interrupt);

    const result = await call.run();
    clearTimeout(limit);
    const [wasAbandoned, wasInterrupted] = [state === "abandoned", state === "interrupted"];
    if (wasInterrupted && !tasks.interrupted.has(batch[0]!)) return;
    state = "returned";
    if (wasAbandoned) abandonedCount -= 1;
    for (const { name } of batch) inHandler.delete(name);
    if (tasks.blocked.size > 0) putBack([...tasks.blocked].filter(({ name }) => !inHandler.has(name)));
    const verdicts = wasInterrupted ? judgeInterrupted(batch, result) : judge(batch, result, wasAbandoned);
    const pauseMs = verdicts.backOff.length > 0 ? NOT_CALLED_PAUSE_MS : sizer.record(batch, verdicts);
    const failing = carryOut(verdicts, batch.length);
    call.report(result, verdicts);
    // Failures are not sent in the background, so that the slots limit the number of those calls.
    if (failing) await failing;
    if (pauseMs > 0) await pause(pauseMs);
    calls.delete(call);
    adjustPrefetch(batch, performance.now() - startedAt);
    advance();
  }

  /** Carries out the verdicts on a call with `count` tasks. Returns a promise if there are failures to send. */
  function carryOut(verdicts: Verdicts, count: number): Promise<void> | undefined {
    const { ack, fail, retry, expire } = verdicts;
    for (const task of ack) if (task.lease.endReason === undefined) task.hasSucceeded = true;
    void report(ack, () => Promise.all(ack.map((task) => task.lease.ack(!task.hasReachedHandler))));
    if (ack.length === count) return undefined;
    void release(verdicts.release);
    void backOff(verdicts.backOff);
    move(expire, "ended");
    for (const part of retry) for (const task of part) task.part = part[0]!;
    putBack(retry.flat());
    if (fail.size === 0) return undefined;
    const errors = new Map([...fail].map(([{ lease }, error]) => [lease, error]));
    return report([...fail.keys()], () => options.fail(errors));
  }

  const release = (given: readonly Task[]): Promise<void> =>
    report(given, () => Promise.all(given.map(({ lease }) => lease.release())));
  const backOff = (given: readonly Task[]): Promise<void> =>
    report(given, () => options.backOff(given.map(({ lease }) => lease)));

  async function report(reported: readonly Task[], send: () => Promise<unknown>): Promise<void> {
    if (reported.length === 0) return;
    move(reported, "reporting");
    await send();
    move(reported, "ended");
    // One response confirms hundreds of results, and one decision is enough for them all.
    advancing ??= Promise.resolve().then(() => ((advancing = undefined), advance()));
  }

  /**
   * `prefetch` starts at 0 and grows by one for each handled delivery, which about doubles it with each pull.
   * So a consumer that crashes soon after its start costs few deliveries an attempt.
   */
  function adjustPrefetch(batch: readonly Task[], durationMs: number): void {
    const { mayPrefetch, isIsolated } = batch[0]!;
    if (Number.isNaN(pace.meanMs)) pace.meanMs = durationMs;
    pace.deviationMs += 0.1 * (Math.abs(durationMs - pace.meanMs) - pace.deviationMs);
    pace.meanMs += 0.1 * (durationMs - pace.meanMs);
    if (isIsolated) return;
    const limit = Math.min(slots * perHandler() * sizer.size(), Math.max(MAX_BATCH, sizer.size()));
    // Less than a batch would become a small batch, and a failing group's releases would keep it from growing.
    const grown = Math.max(pace.prefetch + batch.length, sizer.size());
    pace.prefetch = prefetches && mayPrefetch ? Math.min(grown, limit) : 0;
  }

  function demand(ackCount = 0): Demand | undefined {
    if (awaitsResults()) return undefined;
    const size = sizer.size();
    const unsentCount = prefetches ? 0 : Math.max(0, tasks.reporting.size - ackCount);
    let free = freeSlots() * size - tasks.waiting.size - tasks.checking.size - unsentCount;
    let { prefetch } = pace;
    if (isBatching) {
      const waiting = [...tasks.waiting];
      if (waiting.reduce((sum, { bytes }) => sum + bytes, 0) >= MAX_BATCH_BYTES) return undefined;
      // More would only be released again. One at a time is enough for Weir's turns to bring another group forward.
      if (lastPull.hasOnlyFailing)
        [free, prefetch] = [Math.min(free, freeSlots() - waiting.filter(sizer.isFailing).length), 0];
    }
    if (free + prefetch / 2 <= 0) return undefined;
    const maxCount = Math.min(Math.max(free, 1), MAX_BATCH);
    const counts = { maxCount, prefetchCount: Math.min(free + prefetch, MAX_BATCH) - maxCount };
    if (options.prefetch !== "runs") return counts;
    if (isBatching) return { ...counts, maxRunLength: Math.min(size + prefetch, MAX_BATCH) };
    return prefetch > 0 ? { ...counts, maxRunLength: perHandler() } : counts;
  }

  return {
    prefetches,
    add(added, isMoreDue) {
      const hasOnlyFailing = added.length === 0 ? lastPull.hasOnlyFailing : added.every(sizer.isFailing);
      lastPull = { isMoreDue, hasOnlyFailing };
      for (const task of added) {
        tasks.waiting.add(task);
        if (task.isIsolated) holds.isolation = { task, until: task.receivedAt + 2 * ISOLATION_MS };
      }
      advance();
    },
    demand,
    awaitsResults,
    resultExpectedMs: () =>
      tasks.running.size > 0 && !(pace.meanMs >= QUICK_MS)
        ? Math.max(0, pace.lastStartedAt + QUICK_MS - performance.now())
        : 0,
    remainingMs(limitMs) {
      const { meanMs, deviationMs, lastStartedAt } = pace;
      if (prefetches || !(meanMs < limitMs) || deviationMs > meanMs / 3) return 0;
      return Math.max(0, lastStartedAt + 2 * meanMs - performance.now());
    },
    isHandling: () => tasks.running.size > 0,
    isIdle: () =>
      Object.entries(tasks).every(
        ([state, { size }]) => size === 0 || (state === "abandoned" && !options.hasInbox),
      ),
    stop() {
      isStopping = true;
      advance();
    },
    interrupt(reason) {
      void release(notBegun());
      for (const interrupt of calls.values()) interrupt(reason);
    },
    releaseInterrupted() {
      const given = [...tasks.interrupted];
      void report(given, () => options.releaseRunning(given.map(({ lease }) => lease)));
    },
    abandonAll(reason) {
      for (const interrupt of calls.values()) interrupt(reason);
      const held = [...notBegun(), ...tasks.interrupted];
      for (const { lease } of held) lease.abandon(reason);
      move(held, "ended");
      clearTimeout(tick);
    },
  };
}
