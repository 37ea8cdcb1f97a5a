import { type Task } from "./task.ts";

/** A task that has not begun after this long is released. If it had to wait, as for its batch, it is rechecked instead. */
export const MAX_WAIT_MS = 500;
/** How long an isolated task waits for the others to finish, and how long it then holds up new ones. */
export const ISOLATION_MS = 1_000;
/** How long a blocked task waits for the earlier handler, before other consumers get a chance. */
const BLOCKED_MS = 1_000;
/** A batch is full once its payloads reach this size, and pulling pauses while as much is waiting. */
export const MAX_BATCH_BYTES: number = 16 * 2 ** 20;

/** What the decision depends on. */
export interface Snapshot {
  /** By `performance.now()`. */
  readonly now: number;
  /** In milliseconds since 1970. */
  readonly date: number;
  /** In the order in which they should begin. */
  readonly waiting: ReadonlySet<Task>;
  readonly blocked: ReadonlySet<Task>;
  /** The names of the deliveries that are running or abandoned. */
  readonly inHandler: ReadonlySet<string>;
  /** How many tasks are running or reporting. */
  readonly busyCount: number;
  readonly slots: number;
  /** Whether a slot is free, and nothing holds new calls back. */
  readonly mayBegin: boolean;
  readonly isStopping: boolean;
  /** Whether an isolated task is waiting or running. */
  readonly isIsolating: boolean;
  /** Whether the last pull left deliveries that are due, even if they wait for the rate limit. */
  readonly isMoreDue: boolean;
  /** Whether a call can have several tasks. */
  readonly isBatching: boolean;
  /** The most tasks in the next call. */
  readonly batchSize: number;
  /** How long a batch waits for more tasks. */
  readonly batchWaitMs: number;
  /** Whether a task will probably fail, because every call does, or every call with its group. */
  readonly isFailing: (task: Task) => boolean;
}

/** What the scheduler does next. */
export type Step =
  /** Calls the handler with these tasks. */
  | { readonly kind: "begin"; readonly tasks: readonly Task[] }
  /** Asks Weir about a batch first, because its events may have been erased or cancelled, or the subscription paused. */
  | { readonly kind: "recheck"; readonly tasks: readonly Task[] }
  | { readonly kind: "release"; readonly tasks: readonly Task[] }
  | { readonly kind: "block"; readonly tasks: readonly Task[] }
  /** Releases blocked tasks so that they do not come back at once. */
  | { readonly kind: "backOff"; readonly tasks: readonly Task[] }
  /** Nothing, until something changes. `ms` is how long a partial batch still waits. */
  | { readonly kind: "wait"; readonly ms: number };

/** Decides what a consumer does next with the tasks that have not begun. It changes nothing. */
export function nextStep(snapshot: Snapshot): Step {
  const { now, blocked, isStopping } = snapshot;
  if (blocked.size > 0) {
    const overdue = [...blocked].filter(({ receivedAt }) => isStopping || now - receivedAt >= BLOCKED_MS);
    if (overdue.length > 0) return { kind: isStopping ? "release" : "backOff", tasks: overdue };
  }
  const { released, clashing, alone, batch, isFull } = scan(snapshot);
  if (released !== undefined) return { kind: "release", tasks: [...released] };
  if (clashing.length > 0) return { kind: "block", tasks: clashing };
  const remainingMs = batch.length === 0 ? Infinity : isFull ? 0 : remainingWaitMs(batch[0]!, snapshot);
  const isBatchNext = remainingMs <= 0 && !(alone && alone.receivedAt <= batch[0]!.receivedAt);
  const tasks = isBatchNext ? batch : alone && [alone];
  if (tasks === undefined) return { kind: "wait", ms: remainingMs };
  const firstStale = tasks.findIndex((task) => isStale(task, now));
  if (firstStale === 0) return { kind: "recheck", tasks };
  // Tasks that arrived during a slow recheck are left for the next batch, or this one might never begin.
  return { kind: "begin", tasks: firstStale < 0 ? tasks : tasks.slice(0, firstStale) };
}

interface Scan {
  /** Undefined if there are none, as is usual. */
  readonly released: ReadonlySet<Task> | undefined;
  /** Those whose deliveries are still in a handler. */
  readonly clashing: readonly Task[];
  /** The first task that can begin, and needs a call of its own. */
  readonly alone: Task | undefined;
  /** The tasks that can begin together. */
  readonly batch: readonly Task[];
  readonly isFull: boolean;
}

/** Sorts the waiting tasks. It stops early where it can, because it runs after every call, and hundreds may be waiting. */
function scan(snapshot: Snapshot): Scan {
  const { waiting, inHandler, slots, mayBegin, isBatching, batchSize, isFailing } = snapshot;
  const clashing: Task[] = [];
  let released: Set<Task> | undefined;
  let batch: Set<Task> | undefined;
  let first: Task | undefined;
  let alone: Task | undefined;
  let bytes = 0;
  let failingCount = 0;
  let isFull = false;

  for (const task of waiting) {
    const previous = task.previous?.hasSucceeded ? undefined : task.previous;
    const willFail = !task.isIsolated && isFailing(task);
    if (willFail) failingCount += 1;
    // Of those that will probably fail, one for each slot is enough. Weir's turns then bring other groups' events forward.
    const isSurplus = willFail && failingCount > slots;
    const followsFailure = previous !== undefined && (released?.has(previous) || hasFailed(previous));
    if (isSurplus || followsFailure || shouldRelease(task, snapshot)) {
      (released ??= new Set()).add(task);
      continue;
    }
    if (task.lease.confirmedAt() === Infinity || (previous && !batch?.has(previous))) continue;
    if (inHandler.has(task.name)) {
      clashing.push(task);
      continue;
    }
    if (!mayBegin) break;
    if (task.isIsolated || willFail || (isBatching && !task.isReadable())) {
      if (previous === undefined && (!task.isIsolated || mayBeginIsolated(task, snapshot))) alone ??= task;
      continue;
    }
    first ??= task;
    if (isFull || task.part !== first.part) continue;
    (batch ??= new Set()).add(task);
    bytes += task.bytes;
    isFull = batch.size >= batchSize || bytes >= MAX_BATCH_BYTES;
    if (isFull && failingCount === 0) break;
  }
  return { released, clashing, alone, batch: batch ? [...batch] : [], isFull };
}

/** Whether the next task of its run must go back, because this one has not succeeded and will not be tried again here. */
function hasFailed({ state }: Task): boolean {
  return state !== "waiting" && state !== "checking" && state !== "running";
}

function shouldRelease(task: Task, { now, isStopping, isBatching, batchWaitMs }: Snapshot): boolean {
  // A lease that has run out is released too. Unless Weir has already recorded the expiry, the delivery then loses no attempt.
  if (isStopping || task.lease.endReason !== undefined || task.lease.isUnwanted) return true;
  // Part of a failed batch would come back in a full one, so the search for the bad event might never end. An isolated
  // task makes the partial batch begin, and would be released each time if that is slow.
  const mustKeep = task.part !== undefined || (isBatching && task.isIsolated);
  const allowedMs = MAX_WAIT_MS + (task.isIsolated ? ISOLATION_MS : batchWaitMs);
  return task.mayPrefetch && !mustKeep && waitedMs(task, now) >= allowedMs && isStale(task, now);
}

/** The wait for Weir to confirm its lease does not count, or a slow network would let no task begin. */
function waitedMs({ receivedAt, lease }: Task, now: number): number {
  return now - Math.max(receivedAt, lease.confirmedAt());
}

function isStale({ checkedAt, lease }: Task, now: number): boolean {
  return now - Math.max(checkedAt, lease.confirmedAt()) >= MAX_WAIT_MS;
}

function mayBeginIsolated(task: Task, { now, waiting, busyCount }: Snapshot): boolean {
  return waiting.size + busyCount === 1 || waitedMs(task, now) >= ISOLATION_MS;
}

/** How long a partial batch with this first task should still wait for more. */
function remainingWaitMs(first: Task, snapshot: Snapshot): number {
  const { now, date, waiting, isStopping, isIsolating, isMoreDue, batchSize, batchWaitMs } = snapshot;
  if (isStopping || isIsolating || waiting.size >= batchSize || first.part !== undefined) return 0;
  // Once nothing more is due, the time in Weir's queue counts too. An ordered key or an in-flight limit can hold
  // a backlog back until this batch is acknowledged, and every batch would then wait in vain.
  const queuedMs = isMoreDue ? 0 : date - first.acceptedAt;
  return batchWaitMs - Math.max(now - first.receivedAt, queuedMs);
}
