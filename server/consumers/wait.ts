import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { formatConsumerName } from "#core/consumers/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "../semaphore.ts";
import { capacityReached, type AdminLimiter } from "../rpc/admin-limiter.ts";
import { type GroupRecord, readGroup } from "./snapshot.ts";
import { createConsumerWatch } from "./watch.ts";
import { observedState } from "./mappers.ts";

/** What was done to a group, and what it is to come to. */
export interface Started<T> {
  readonly done: T;
  readonly isReached: (now: GroupRecord) => boolean;
}

/**
 * Does the work, and waits until the group has come to what it answers: for `wait` milliseconds, and as long as the call's deadline
 * lets.
 *
 * @throws ConnectError DEADLINE_EXCEEDED with the state that was reached; the work stands.
 */
export type DoAndWait = <T>(
  group: string,
  wait: number,
  context: HandlerContext,
  work: () => Promise<Started<T>>,
) => Promise<T>;

/** What waiting needs. */
export interface DoAndWaitOptions {
  readonly database: Database;
  readonly withPermit: AdminLimiter;
  /** How many may wait at once; they take no turn from others. */
  readonly maxWaiting: number;
  /** Raised, with what the callers are told, when nobody is to wait any more. */
  readonly stopping: AbortSignal;
}

/**
 * So much of what is left until the call's deadline is kept to say how the group is, for which Kafka may take 3 s; a quarter of it
 * where that is less.
 */
const DESCRIPTION_MS = 3_500;

/** See {@link DoAndWait}. */
export function createDoAndWait({ database, withPermit, maxWaiting, stopping }: DoAndWaitOptions): DoAndWait {
  const watch = createConsumerWatch((group) => readGroup(database, group));
  const waits = createSemaphore({ concurrency: maxWaiting, queue: 0, waitMs: 0 });
  return async (group, wait, { signal, timeoutMs }, work) => {
    // Who finds no place has not done anything yet.
    using permit = wait > 0 ? await waits.acquire(signal) : undefined;
    if (wait > 0 && permit === undefined) throw capacityReached();
    const { done, isReached } = await withPermit(signal, work);
    if (wait === 0) return done;
    const left = Math.max(0, timeoutMs() ?? Number.POSITIVE_INFINITY);
    const limits = {
      timeoutMs: Math.min(wait, left - Math.min(DESCRIPTION_MS, left / 4)),
      signal: AbortSignal.any([signal, stopping]),
    };
    if (!(await watch.until(group, isReached, limits)))
      throw notReached(group, await withPermit(signal, () => readGroup(database, group)));
    return done;
  };
}

function notReached(group: string, { control, members, restart }: GroupRecord): ConnectError {
  const state = observedState(members, control.desired) ?? "UNKNOWN";
  const step = restart !== undefined && restart.endedAt === undefined ? restart.step : undefined;
  const live = members.filter(({ gone }) => !gone);
  const workers = live.map(({ state: own, worker }) => `${worker} is ${own}`);
  const status =
    step === undefined ? `to be ${control.desired} and is not yet` : `being restarted still (${step})`;
  // The workers are not what it waits for then.
  const isHeld = step === "DRAINING" && live.every(({ state: own }) => own === "STOPPED");
  return toConnectError({
    code: Code.DeadlineExceeded,
    reason: "DEADLINE_EXCEEDED",
    message:
      `${formatConsumerName(group)} is ${status}: the command stands, and GetConsumer tells how it gets on. ` +
      (live.length === 0 ? "No worker of it lives." : `${workers.slice(0, 5).join(", ")}.`) +
      (isHeld
        ? " It waits until Kafka has nobody in the group: workers that are gone leave it within seconds, strangers have to be stopped."
        : ""),
    metadata: { desired_state: control.desired, observed_state: state, ...(step && { restart_step: step }) },
  });
}
