import { publicTextOf } from "#core/public-text.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { type Task } from "#core/store/maintenance.ts";
import { MINUTE_MS } from "#core/time-units.ts";
import { dependentObjectsOf, isLockTimeout } from "#postgres/db/errors.ts";
import { findHold } from "#postgres/restores/hold.ts";
import { RETENTION_CHANNEL } from "#postgres/retention/confirmed-rule.ts";
import { BULK_STEP_MS, type PeriodicTask, repeat } from "#runtime/periodic.ts";

import { type Reconcile } from "../dead-letters/reconcile.ts";
import { type Role } from "../role.ts";
import { type Consent } from "../retention/consent.ts";
import { type RetentionOptions, retentionTask } from "../retention/task.ts";

/** Options for {@link createMaintain}. */
export interface MaintainOptions extends RetentionOptions {
  /** Checked at the start of each round. */
  readonly consent?: Consent<RetentionRule>;
  /** Reconciles part of the dead-letter index in each round. */
  readonly reconcile?: Reconcile;
  /** Tasks that delete old rows. Like the retention of events, they wait during the hold after a restore. */
  readonly rowRetention?: readonly Task[];
  /** More tasks, which run after the built-in ones. */
  readonly tasks?: readonly Task[];
  /** Runs erasures, beside the tasks. */
  readonly erasures?: Pick<PeriodicTask, "run">;
  /** The clock; the system clock by default. */
  readonly now?: () => Date;
  /** The pause between two rounds, in milliseconds; a minute by default. */
  readonly intervalMs?: number;
}

/** How long a lock may keep a task without a deadline waiting before that is a fault. It outlasts a nightly backup. */
const MAX_POSTPONED_MS = 12 * 60 * MINUTE_MS;

/**
 * Maintains the event store and the database. It applies retention at startup and then daily, and reconciles part of
 * the dead-letter index in every round. Several workers can have this role, because the tasks are idempotent and use
 * advisory locks.
 */
export function createMaintain(options: MaintainOptions): Role {
  const { db, store, consent, reconcile, log, now = () => new Date(), intervalMs = MINUTE_MS } = options;
  let lastError: string | undefined = "the first round of maintenance has not finished yet";
  const retention = [retentionTask(options), ...(options.rowRetention ?? [])];
  const doneAt = new Map<Task, number>();
  const checkConsent: Task = {
    name: "checking the retention rule",
    everyMs: 0,
    async run(_time, signal) {
      // Retention and the tasks that create partitions depend on the rule.
      if ((await consent?.check(signal))?.hasChanged) doneAt.clear();
    },
  };
  // Reconciliation comes last, because it can block on an unavailable log.
  const tasks: readonly Task[] = [
    checkConsent,
    ...store.tasks,
    ...retention,
    ...(options.tasks ?? []),
    ...(reconcile === undefined ? [] : [{ name: "reconciling dead letters", everyMs: 0, run: reconcile }]),
  ];
  /** A first failure may pass by itself, so it has no message here yet. */
  const failing = new Map<Task, string | undefined>();
  /** When a lock first kept each task from running, and whether it can still wait. */
  const blocked = new Map<Task, { readonly since: number; readonly canWait: boolean }>();

  /** Notes that a lock has kept a task from running, and returns whether there is time to wait for it. */
  async function postpone(task: Task, time: Date): Promise<boolean> {
    const since = blocked.get(task)?.since ?? time.getTime();
    // Without its deadline, the failure is reported like any other.
    const deadline = (await task.deadline?.(time).catch(() => 0)) ?? since + MAX_POSTPONED_MS;
    const canWait = time.getTime() < deadline;
    if (canWait && !blocked.has(task))
      log.info("A maintenance task is postponed until another transaction has ended", { what: task.name });
    blocked.set(task, { since, canWait });
    return canWait;
  }

  /** Runs every task that is due, even if an earlier one fails. */
  async function round(signal: AbortSignal): Promise<void> {
    const time = now();
    const failures: string[] = [];
    for (const task of tasks) {
      const last = doneAt.get(task);
      // Math.abs makes a task run again after the clock is set back, since it last ran with the wrong time.
      const isDone = last !== undefined && Math.abs(time.getTime() - last) < task.everyMs;
      if (signal.aborted || isDone) continue;
      try {
        if (retention.includes(task) && (await findHold(db.pool)) !== undefined) continue;
        await task.run(time, signal);
        doneAt.set(task, time.getTime());
        failing.delete(task);
        blocked.delete(task);
      } catch (error) {
        if (!isLockTimeout(error)) blocked.delete(task);
        else if (await postpone(task, time)) {
          failing.delete(task);
          continue;
        }
        const dependents = dependentObjectsOf(error);
        const failure = `${task.name}: ${publicTextOf(error)}`;
        failures.push(dependents === undefined ? failure : `${failure} (${dependents})`);
        if (failing.has(task) || dependents !== undefined)
          failing.set(task, `${failures.at(-1)!.replace(/\.$/, "")}. ${remedyFor(error)}`);
        else failing.set(task, undefined);
        log.warn("A maintenance task failed and will be retried", {
          what: task.name,
          error,
          inMs: intervalMs,
        });
      }
    }
    if (!signal.aborted) lastError = failures.length === 0 ? undefined : failures.join("; ");
  }

  return {
    name: "maintain",
    ready: Promise.resolve(),
    dependencies: reconcile === undefined ? ["postgresql"] : ["event_log", "postgresql"],
    get unhealthyReason() {
      return (
        [lastError, store.upkeep.unhealthyReason].filter((each) => each !== undefined).join("; ") || undefined
      );
    },
    get faults() {
      return [...failing.values()].filter((message) => message !== undefined);
    },
    get postponed() {
      return [...blocked].flatMap(([{ name }, { canWait }]) => (canWait ? name : []));
    },
    get unconfirmedRetention() {
      return consent?.unconfirmed;
    },
    // Every failure is retried.
    failed: false,
    async run(signal) {
      const wakeOn = consent && { listener: db.listener, channel: RETENTION_CHANNEL };
      await Promise.all([
        store.upkeep.run(signal),
        repeat({ name: "Running maintenance", stuckAfterMs: BULK_STEP_MS, intervalMs, signal, wakeOn }, () =>
          round(signal),
        ),
        options.erasures?.run(signal),
      ]);
    },
  };
}

function remedyFor(error: unknown): string {
  if (dependentObjectsOf(error) !== undefined)
    return "Drop what depends on it, or define that on events.event instead. Weir tries again every minute.";
  if (isLockTimeout(error))
    return "End the long transaction that holds the lock, which pg_stat_activity shows. Weir tries again every minute.";
  return "Fix the cause. Weir tries again every minute.";
}
