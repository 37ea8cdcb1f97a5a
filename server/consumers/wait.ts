import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { formatConsumerName } from "#core/consumers/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { capacityReached, type AdminLimiter } from "../rpc/admin-limiter.ts";
import { type GroupRecord, readGroup } from "./snapshot.ts";
import { createConsumerWatch } from "./watch.ts";
import { observedState } from "./mappers.ts";

/** The result of a command, and the condition to wait for. */
export interface Started<T> {
  readonly done: T;
  readonly isReached: (now: GroupRecord) => boolean;
  /** The error of the event log that is holding the command up, if any. */
  readonly logError?: () => string | undefined;
}

/**
 * Runs `work`, then waits until the group meets the condition that it returned, for up to `wait` milliseconds and
 * within the call's deadline.
 *
 * @throws ConnectError DEADLINE_EXCEEDED with the state reached so far. The work is not undone.
 */
export type DoAndWait = <T>(
  group: string,
  wait: number,
  context: HandlerContext,
  work: () => Promise<Started<T>>,
) => Promise<T>;

/** Options for {@link createDoAndWait}. */
export interface DoAndWaitOptions {
  readonly database: Database;
  readonly withPermit: AdminLimiter;
  /** How many calls may wait at once. Waiting calls do not hold an admin permit. */
  readonly maxWaiting: number;
  /** Aborted at shutdown, with the error for waiting callers as its reason. */
  readonly stopping: AbortSignal;
}

/**
 * Time reserved before the call's deadline for describing the group, which can wait 3 s for the log. At most a quarter of
 * the remaining time is reserved.
 */
const DESCRIPTION_MS = 3_500;

/** See {@link DoAndWait}. */
export function createDoAndWait({ database, withPermit, maxWaiting, stopping }: DoAndWaitOptions): DoAndWait {
  const watch = createConsumerWatch((group) => readGroup(database, group));
  const waits = createSemaphore({ concurrency: maxWaiting, queue: 0, waitMs: 0 });
  return async (group, wait, context, work) => {
    const { signal, timeoutMs } = context;
    // Acquire before the work, so that a rejected call has changed nothing.
    using permit = wait > 0 ? await waits.acquire(signal) : undefined;
    if (wait > 0 && permit === undefined) throw capacityReached();
    const { done, isReached, logError } = await withPermit(context, work);
    if (wait === 0) return done;
    const left = Math.max(0, timeoutMs() ?? Number.POSITIVE_INFINITY);
    const limits = {
      timeoutMs: Math.min(wait, left - Math.min(DESCRIPTION_MS, left / 4)),
      signal: AbortSignal.any([signal, stopping]),
    };
    if (!(await watch.until(group, isReached, limits)))
      throw notReached(group, await withPermit(context, () => readGroup(database, group)), logError?.());
    return done;
  };
}

function notReached(
  group: string,
  { control, members, restart }: GroupRecord,
  logError: string | undefined,
): ConnectError {
  const state = observedState(members, control.desired) ?? "UNKNOWN";
  const step = restart !== undefined && restart.endedAt === undefined ? restart.step : undefined;
  const live = members.filter(({ gone }) => !gone);
  const workers = live.map(({ state: own, worker }) => `${worker} is ${own}`);
  const status = step === undefined ? `not ${control.desired} yet` : `still being restarted (${step})`;
  // The workers have stopped, so the restart is waiting for the log.
  const isBlocked = step === "DRAINING" && live.every(({ state: own }) => own === "STOPPED");
  const obstacle =
    logError === undefined
      ? "The restart is waiting for the consumer group to be empty. Dead workers drop out when their session times out; foreign members must be stopped."
      : `The restart cannot see whether the consumer group is empty. ${logError}.`;
  return toConnectError({
    code: Code.DeadlineExceeded,
    reason: "DEADLINE_EXCEEDED",
    message:
      `${formatConsumerName(group)} is ${status}. The command remains in effect; follow its progress with GetConsumer (weir consumers show). ` +
      (live.length === 0 ? "It has no live workers." : `${workers.slice(0, 5).join(", ")}.`) +
      (isBlocked || logError !== undefined ? ` ${obstacle}` : ""),
    metadata: { desired_state: control.desired, observed_state: state, ...(step && { restart_step: step }) },
  });
}
