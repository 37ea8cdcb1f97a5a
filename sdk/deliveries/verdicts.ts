import { isWholeBatchPostponement, MarkedWithoutWork } from "./errors.ts";
import { type Task } from "./task.ts";

/** How a call of the handler has ended. */
export interface CallResult {
  /** The tasks that have failed by name, with their errors. */
  readonly failed: ReadonlyMap<Task, unknown>;
  /** What holds for the others. */
  readonly rest:
    | { readonly kind: "succeeded" }
    | { readonly kind: "threw"; readonly error: unknown }
    /** Their work was undone, only because of those that have failed by name. */
    | { readonly kind: "rolledBack" }
    /** The handler has not begun, and nothing has gone wrong. */
    | { readonly kind: "notStarted" }
    /** The handler was not called or was rolled back, because of trouble that has nothing to do with the events. */
    | { readonly kind: "notCalled"; readonly error: unknown };
}

/** What becomes of the tasks of a call. Each is in exactly one list. */
export interface Verdicts {
  readonly ack: readonly Task[];
  /** Each gets its error as a failed attempt, a rejection or a postponement. */
  readonly fail: ReadonlyMap<Task, unknown>;
  /** Given back without an attempt, because an earlier event of the same key has failed, or because the handler has not begun or was stopped. */
  readonly release: readonly Task[];
  /** Given back without an attempt, so that they do not return at once. */
  readonly backOff: readonly Task[];
  /** Each part gets another call. */
  readonly retry: readonly (readonly Task[])[];
  /** Their leases are left to expire. */
  readonly expire: readonly Task[];
}

const NO_VERDICTS: Verdicts = { ack: [], fail: new Map(), release: [], backOff: [], retry: [], expire: [] };

/**
 * Decides what a call's result means for each of its tasks. It changes nothing. A batch that throws is split in two, and
 * each part is a batch again. So a task fails only by name or alone, and n tasks take fewer than 2n calls.
 */
export function judge(tasks: readonly Task[], { failed, rest }: CallResult, wasAbandoned: boolean): Verdicts {
  if (rest.kind === "succeeded" && failed.size === 0) return { ...NO_VERDICTS, ack: tasks };
  const [fail, release, others] = [new Map<Task, unknown>(), new Set<Task>(), [] as Task[]];
  for (const task of tasks) {
    const followsFailure = task.previous && (fail.has(task.previous) || release.has(task.previous));
    // An event that is already marked cannot wait for its turn, because it would then count as a repeat.
    if (followsFailure && !(failed.get(task) instanceof MarkedWithoutWork)) release.add(task);
    else if (failed.has(task)) fail.set(task, failed.get(task));
    else others.push(task);
  }
  const verdicts = { ...NO_VERDICTS, fail, release: [...release] };
  if (rest.kind === "succeeded") return { ...verdicts, ack: others };
  if (rest.kind === "notStarted") return { ...verdicts, release: others };
  if (rest.kind === "notCalled") return { ...verdicts, backOff: others };
  if (rest.kind === "threw" && (tasks.length === 1 || isWholeBatchPostponement(rest.error))) {
    for (const task of others) fail.set(task, rest.error);
    return verdicts;
  }
  // Releasing an abandoned batch would record no attempt, so it could time out again without end.
  if (wasAbandoned) return { ...verdicts, expire: others };
  const parts = rest.kind === "threw" ? split(others) : [others];
  return { ...verdicts, retry: parts.filter((part) => part.length > 0) };
}

/** Like {@link judge}, for a call that a stop has interrupted. The stop may have caused its errors, so they use no attempt. */
export function judgeInterrupted(tasks: readonly Task[], result: CallResult): Verdicts {
  const { ack } = judge(tasks, result, true);
  // If such an event came again, it would be skipped although its work is not done.
  const fail = new Map([...result.failed].filter(([, error]) => error instanceof MarkedWithoutWork));
  const finished = new Set([...ack, ...fail.keys()]);
  return { ...NO_VERDICTS, ack, fail, release: tasks.filter((task) => !finished.has(task)) };
}

/** Groups that take turns are interleaved, so halving by position would leave a failing group in every part. */
function split(tasks: readonly Task[]): readonly (readonly Task[])[] {
  const groups = [...new Set(tasks.map(({ group }) => group))];
  const half = <T>(all: readonly T[]): readonly T[] => all.slice(0, Math.ceil(all.length / 2));
  if (groups.length === 1) return [half(tasks), tasks.slice(half(tasks).length)];
  const firstGroups = new Set(half(groups));
  return [true, false].map((isFirst) => tasks.filter(({ group }) => firstGroups.has(group) === isFirst));
}
