import { type ContextKey, createContextKey, type HandlerContext } from "@connectrpc/connect";

/** What a call causes beyond an ordinary one. */
export interface Work {
  /** What it writes to PostgreSQL, including indexes and the old versions of rows. */
  readonly bytes?: number;
  /** The time for which it keeps a processor busy. A millisecond counts as one request. */
  readonly ms?: number;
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
}

/** The context key of the call's {@link WorkMeter}. */
export const workKey: ContextKey<WorkMeter> = createContextKey<WorkMeter>({ charge() {}, record() {} });

/** The meter of the calling tenant. The operator's counts nothing. */
export function workOf({ values }: Pick<HandlerContext, "values">): WorkMeter {
  return values.get(workKey);
}
