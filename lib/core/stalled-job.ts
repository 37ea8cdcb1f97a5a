/** A background job that has not ended, such as an erasure, a redrive or a recovery. */
export interface RunningJob {
  /** The role of the workers that run it. */
  readonly role: string;
  /** When it last made progress, in microseconds since 1970. */
  readonly updatedAt: bigint;
  /** Whether a worker has a lease on it that has not expired. Undefined for a job without leases. */
  readonly isLeased: boolean | undefined;
  readonly hasError: boolean;
}

/** Steps take a few seconds at most, and an idle worker looks for jobs every five. */
const STALLED_MS = 15_000;

/**
 * Says why a job makes no progress, unless its error does. Returns "" if it has made some lately.
 *
 * @param now in milliseconds since 1970.
 */
export function describeStall({ role, updatedAt, isLeased, hasError }: RunningJob, now: number): string {
  if (hasError || now - Number(updatedAt / 1_000n) < STALLED_MS) return "";
  const waits = "is waiting for a lock, the event store or the event log";
  if (isLeased === true) return `Its worker ${waits}. If that reaches a time limit, the step is retried.`;
  const noWorker = `No worker with the ${role} role is running, or free to continue it`;
  return isLeased === false ? `${noWorker}.` : `${noWorker}, or a step ${waits}.`;
}
