import { isWholeBatchPostponement, PostponeDelivery, RejectDelivery } from "./errors.ts";
import { type Task } from "./task.ts";
import { type Verdicts } from "./verdicts.ts";

/** If this many events in a row have failed alone, the next will probably fail too, and splitting would only double the calls. */
const FAILURES_IN_A_ROW = 3;
/** It is short because a long series of bad events looks like an outage, and good ones wait behind it. */
const MAX_PAUSE_MS = 50;
/** Beyond this many groups with failures, the oldest is forgotten. */
const MAX_GROUPS = 1_000;

/** Learns from the results of calls which events are not worth putting into batches. */
export interface BatchSizer {
  /** The most tasks in the next batch. It is 1 in an outage, and then doubles with each success. */
  size(): number;
  /** Whether the task will probably fail, because every call does, or every call with its group. */
  readonly isFailing: (task: Task) => boolean;
  /** Takes note of a call's result, and returns how many milliseconds its slot should pause. */
  record(tasks: readonly Task[], verdicts: Verdicts): number;
}

export function createBatchSizer(maxSize: number): BatchSizer {
  /** How many of each group's events have failed alone since its last success. */
  const groupFailures = new Map<string, number>();
  /** How many events have failed alone since the last success, and how many of those no failing group explains. */
  let [failures, unexplained] = [0, 0];
  let size = maxSize;

  const isGroupFailing = (group: string): boolean => (groupFailures.get(group) ?? 0) >= FAILURES_IN_A_ROW;

  function recordFailure(group: string): void {
    failures += 1;
    if (isGroupFailing(group)) return;
    if (group !== "") groupFailures.set(group, (groupFailures.get(group) ?? 0) + 1);
    if (groupFailures.size > MAX_GROUPS) groupFailures.delete(groupFailures.keys().next().value!);
    unexplained = isGroupFailing(group) ? 0 : unexplained + 1;
    if (unexplained >= FAILURES_IN_A_ROW) size = 1;
  }

  return {
    size: () => size,
    isFailing: ({ group }) => unexplained >= FAILURES_IN_A_ROW || isGroupFailing(group),
    record(tasks, { ack, fail }) {
      if (ack.length > 0) [failures, unexplained, size] = [0, 0, Math.min(2 * size, maxSize)];
      for (const { group } of ack) groupFailures.delete(group);
      const [task, error] = [tasks[0]!, fail.get(tasks[0]!)];
      if (maxSize === 1 || tasks.length > 1 || fail.size === 0) return 0;
      if (!task.isReadable() || isWholeBatchPostponement(error)) return 0;
      recordFailure(task.group);
      const isDeliberate = error instanceof RejectDelivery || error instanceof PostponeDelivery;
      return isDeliberate ? 0 : Math.min(failures - 1, MAX_PAUSE_MS);
    },
  };
}
