import { type ContextKey, createContextKey, type HandlerContext } from "@connectrpc/connect";

/** What a call causes beyond an ordinary one. */
export interface Work {
  /** What it writes to PostgreSQL, including indexes and the old versions of rows. */
  readonly bytes?: number;
  /** The time for which it keeps a processor busy. A millisecond counts as one request. */
  readonly ms?: number;
  /** The time that it spends reading events. That has an allowance of its own, so that searches do not hold up changes. */
  readonly readMs?: number;
}

/**
 * Counts work against a tenant's `requests_per_second`. Only calls that ask are rejected for it, so a tenant that has
 * caused too much can still read and acknowledge.
 */
export interface WorkMeter {
  /**
   * Counts work that is about to be done. Any amount is allowed while something is left, and later calls wait for it.
   *
   * @throws ConnectError TENANT_LIMIT, with the time to wait, if nothing is left.
   */
  readonly charge: (work?: Work) => void;
  /** Counts work whose size was not known before. Call {@link charge} before the work. */
  readonly record: (work: Work) => void;
  /** How long a stream must wait before it reads more events. 0 if it may now. */
  readonly readWaitMs: () => number;
}

/** The context key of the call's {@link WorkMeter}. */
export const workKey: ContextKey<WorkMeter> = createContextKey<WorkMeter>({
  charge() {},
  record() {},
  readWaitMs: () => 0,
});

/** The meter of the calling tenant. The operator's counts nothing. */
export function workOf({ values }: Pick<HandlerContext, "values">): WorkMeter {
  return values.get(workKey);
}

/** An ordinary call takes about this long, and has paid for it. */
const PAID_MS = 1;
/** A computation that seems to take longer includes a garbage collection, which is not the tenant's doing. */
const MAX_COMPUTING_MS = 100;

/** Runs a computation whose cost depends on the request, and counts its CPU time, even if it throws. */
export function metered<T>(context: Pick<HandlerContext, "values">, compute: () => T): T {
  const [startedAt, before] = [performance.now(), process.threadCpuUsage()];
  try {
    return compute();
  } finally {
    const { user, system } = process.threadCpuUsage(before);
    // CPU time can advance in ticks of several milliseconds, so for a short computation the clock is more exact.
    const ms = Math.min((user + system) / 1_000, performance.now() - startedAt, MAX_COMPUTING_MS) - PAID_MS;
    if (ms > 0) workOf(context).record({ ms });
  }
}

/** Counts the time until the result is disposed of as time spent reading events. */
export function timeRead(work: WorkMeter): Disposable {
  const startedAt = performance.now();
  return { [Symbol.dispose]: () => work.record({ readMs: performance.now() - startedAt }) };
}
