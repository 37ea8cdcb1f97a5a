import { setTimeout as sleep } from "node:timers/promises";

import { type TenantLimits } from "#core/tenants/limits.ts";
import { describeClock } from "#core/deliveries/misconfiguration.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { type LocalScheduler, type OnCommit } from "#postgres/deliveries/fan-out.ts";
import { type Claimant, signOff, sweepQueues } from "#postgres/deliveries/push/leases.ts";
import { announceSubscriptionChange, wakeQueues } from "#postgres/subscriptions/wakeups.ts";
import { untilNextBeat } from "#runtime/heartbeat.ts";
import { type Logger } from "#runtime/log.ts";
import { type Activity, createPeriodicTask, EVENT_BACK_OFF_MS } from "#runtime/periodic.ts";

import { createAssignment } from "./assignment.ts";
import { createMemoryBudget } from "./memory-budget.ts";
import { createDispatcher, type Dispatcher, type DispatcherOptions } from "./dispatcher.ts";
import { createHeartbeat, keepIdleMs } from "./heartbeat.ts";
import { createLocalFaultReport } from "./local-fault-report.ts";
import { createReader } from "./reader.ts";
import { createRecorder } from "./recorder.ts";
import { createSender, type SenderOptions } from "./sender.ts";

// This folder sends the deliveries of webhooks and SQS queues. One worker at a time leases a whole subscription, so it
// can apply that subscription's limits in memory. A delivery's row changes only after its request has ended, so a crash
// can repeat a request but cannot lose one. docs/internals/walkthroughs/webhook.md follows one attempt.
//
// The scheduler in this file learns which subscriptions have due deliveries: from storing, from notifications, and from a
// periodic query, the "sweep". For each that is this worker's (assignment.ts), it runs a dispatcher (dispatcher.ts),
// which moves every delivery through three stages:
//
// - It has been read, and waits to be sent (prefetch.ts).
// - Its request is in flight (sender.ts). A driver in lib/destinations/ makes the request.
// - Its outcome waits to be recorded (write-buffer.ts).
//
// Dispatchers run no SQL. One reader (reader.ts), one recorder (recorder.ts) and one heartbeat that renews the leases
// (heartbeat.ts) serve all of them, many with each statement. They also share the worker's limits on memory
// (memory-budget.ts), on requests in flight (slots.ts), and on requests to one server (origins.ts).

export interface SchedulerOptions extends SenderOptions, Claimant {
  readonly db: Database;
  readonly store: EventSource;
  /** How long requests in flight may take to finish when the worker stops. */
  readonly drainMs: number;
  /** The limits of a tenant that has none of its own. */
  readonly tenantLimits: TenantLimits;
  /** Says when the worker's PostgreSQL listener last got a notification. */
  readonly notifications: Activity;
  readonly log: Logger;
}

/**
 * Runs a dispatcher for each of this worker's webhooks that has due deliveries, and nothing for the others.
 * See docs/internals/decisions/webhook-scheduling.md. As an `Activity`, it lets background tasks poll less often while
 * no notification arrives and its sweeps find no work, not even a later retry.
 */
export interface Scheduler extends LocalScheduler, Activity {
  /** Runs until the signal is aborted. Then it lets requests in flight finish, and gives up every lease. */
  run(signal: AbortSignal): Promise<void>;
  /** The subscription with this key may have due deliveries. */
  wake(key: number): void;
  /** Subscriptions or workers have changed, or notifications were missed. */
  readonly sweep: () => void;
  /** The last sweep found that some delivery may have a maximum age. */
  readonly mayExpire: boolean;
  /** Why it cannot deliver, if it cannot. */
  readonly error: string | undefined;
  /** Why it has not been able to find, read, send or record deliveries for a while. */
  readonly faults: readonly string[];
  /** What an operator must fix before some of the webhooks can be sent. */
  readonly problems: readonly string[];
}

/** After a sweep, the next waits this many times as long as it took, so that a slow one cannot occupy the database. */
const SWEEP_REST_FACTOR = 20;
const MAX_SWEEP_REST_MS = 10_000;

export function createScheduler(options: SchedulerOptions): Scheduler {
  const { db, log, clock, workerId, leaseMs, drainMs } = options;
  const dispatchers = new Map<number, Dispatcher>();
  const assignment = createAssignment(workerId);
  let isStopping = false;
  let workSeenAt = -Infinity;
  let mayExpire = false;
  const allClosed = Promise.withResolvers<void>();

  const isOwn = (key: number): boolean => !isStopping && assignment.isOwn(key);

  const budget = createMemoryBudget(() => reader.task.wake());
  const recorder = createRecorder(
    db,
    { store: options.store, leaseMs, tenantLimits: options.tenantLimits },
    log,
  );
  const reader = createReader({
    ...options,
    budget,
    wants: (key) => isOwn(key) && !dispatchers.has(key),
    onClaimed({ lease, state, quietMs }, claimedAt) {
      const dispatcher = createDispatcher(shared, lease, claimedAt, quietMs > keepIdleMs(leaseMs));
      dispatchers.set(lease.id, dispatcher);
      dispatcher.configure(isOwn(lease.id) ? state : undefined);
    },
  });
  const localFaults = createLocalFaultReport(log);
  const sending: SenderOptions = { ...options, onLocalFault: localFaults.note };
  const shared: DispatcherOptions = {
    budget,
    leaseMs,
    log,
    createSender: (loaded, events) => createSender(sending, loaded, events),
    requestRead: (dispatcher) => reader.read(dispatcher),
    requestRecord: (dispatcher, isUrgent) => recorder.record(dispatcher, isUrgent),
    onUnsignable: ({ key, revision }, problem) => assignment.setAside(key, revision, problem),
    onClosed({ lease: { id: key } }, isDue) {
      dispatchers.delete(key);
      if (isDue && !wake(key)) wakeQueues(db, [key]);
      if (isStopping && dispatchers.size === 0) allClosed.resolve();
    },
  };

  /** Returns false if the webhook is another worker's. */
  function wake(key: number): boolean {
    const dispatcher = dispatchers.get(key);
    if (dispatcher !== undefined) dispatcher.wake();
    else if (isOwn(key)) reader.claim(key);
    else return false;
    return true;
  }

  async function sweep(signal: AbortSignal): Promise<void> {
    const askedAt = performance.now();
    const found = await sweepQueues(db, options);
    if (found.hasWork) workSeenAt = performance.now();
    mayExpire = found.mayExpire;
    // No webhook is this worker's before the first sweep, so none is sent before the clock is checked.
    clock.observe(found.time, askedAt);
    assignment.update(found, (key) => dispatchers.has(key));
    for (const [key, dispatcher] of dispatchers) if (!isOwn(key)) dispatcher.drain();
    for (const { key, revision, front } of found.due) {
      const dispatcher = dispatchers.get(key);
      dispatcher?.notice(revision);
      if (dispatcher === undefined) wake(key);
      else dispatcher.wake(front);
    }
    await sleep(Math.min(SWEEP_REST_FACTOR * found.elapsedMs, MAX_SWEEP_REST_MS), undefined, { signal });
  }

  function expect(webhooks: ReadonlySet<number>): OnCommit {
    // Only a dispatcher that ran before the commit is offered the deliveries. A newer one cannot know whether
    // its predecessor has already read and sent them.
    const before = new Map(Array.from(webhooks, (key) => [key, dispatchers.get(key)]));
    return (created) => {
      const unserved = new Set(webhooks);
      for (const [key, ofQueue] of Map.groupBy(created, (each) => each.key)) {
        const dispatcher = dispatchers.get(key);
        if (dispatcher === undefined || dispatcher !== before.get(key)) continue;
        dispatcher.notice(ofQueue[0]!.revision);
        dispatcher.offer(ofQueue.map(({ delivery }) => delivery));
        unserved.delete(key);
      }
      return [...unserved].filter((key) => !wake(key));
    };
  }

  async function stop(): Promise<void> {
    isStopping = true;
    const deadline = setTimeout(allClosed.resolve, dispatchers.size === 0 ? 0 : drainMs);
    for (const dispatcher of dispatchers.values()) dispatcher.drain();
    await signOff(db, workerId).then(
      () => announceSubscriptionChange(db),
      (error: unknown) => log.debug("The worker did not sign off", { error }),
    );
    await allClosed.promise;
    clearTimeout(deadline);
    for (const dispatcher of dispatchers.values()) dispatcher.close();
  }

  const intervalMs = Math.min(1_000, leaseMs / 10);
  const activity: Activity = {
    get quietSince() {
      return sweeping.error === undefined ? Math.max(workSeenAt, options.notifications.quietSince) : Infinity;
    },
  };
  const backOff = { activity, maxMs: EVENT_BACK_OFF_MS };
  const sweeping = createPeriodicTask("Looking for due deliveries", intervalMs, log, sweep, { backOff });
  const { keyIds } = options.destinations.keyring;
  const beat = createHeartbeat({ ...options, keyIds, dispatchers, recorder, isStopping: () => isStopping });
  const heartbeat = createPeriodicTask("Renewing the leases of webhooks", intervalMs, log, async () => {
    await beat();
    return { waitMs: untilNextBeat(intervalMs) };
  });

  return {
    wake,
    expect,
    sweep: sweeping.wake,
    async run(signal) {
      const drained = new AbortController();
      const draining = [heartbeat, ...recorder.tasks].map((task) => task.run(drained.signal));
      await Promise.all([sweeping.run(signal), reader.task.run(signal)]);
      await stop();
      drained.abort();
      await Promise.all(draining);
    },
    get quietSince() {
      return activity.quietSince;
    },
    get mayExpire() {
      return mayExpire;
    },
    get error() {
      return sweeping.error ?? reader.task.error;
    },
    get faults() {
      const tasks = [sweeping, reader.task, ...recorder.tasks];
      return [...localFaults.faults, ...tasks.flatMap(({ lastingError }) => lastingError ?? [])];
    },
    get problems() {
      return [
        ...(clock.offsetMs === 0 ? [] : [describeClock(workerId, clock.offsetMs)]),
        ...localFaults.faults,
        ...assignment.problems,
        ...[heartbeat, ...recorder.tasks].flatMap(({ error }) => error ?? []),
      ];
    },
  };
}
