import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { formatConsumerName } from "#core/consumers/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "../semaphore.ts";
import { capacityReached, type InTurn } from "../rpc/admin-limiter.ts";
import { type GroupRecord, readGroup } from "./facts.ts";
import { createConsumerWatch } from "./watch.ts";
import { observe } from "./mappers.ts";

/** What was done to a group, and what it is to come to. */
export interface Begun<T> {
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
  work: () => Promise<Begun<T>>,
) => Promise<T>;

/** What waiting needs. */
export interface DoAndWaitOptions {
  readonly database: Database;
  readonly inTurn: InTurn;
  /** How many may wait at once; they take no turn from others. */
  readonly mostWaiting: number;
  /** Raised, with what the callers are told, when nobody is to wait any more. */
  readonly stopping: AbortSignal;
}

/**
 * So much of what is left until the call's deadline is kept to say how the group is, for which Kafka may take 3 s; a quarter of it
 * where that is less.
 */
const DESCRIPTION_MS = 3_500;

/** See {@link DoAndWait}. */
export function createDoAndWait({ database, inTurn, mostWaiting, stopping }: DoAndWaitOptions): DoAndWait {
  const watch = createConsumerWatch((group) => readGroup(database, group));
  const waits = createSemaphore({ concurrency: mostWaiting, queue: 0, waitMs: 0 });
  return async (group, wait, { signal, timeoutMs }, work) => {
    // Who finds no place has not done anything yet.
    using place = wait > 0 ? await waits.acquire(signal) : undefined;
    if (wait > 0 && place === undefined) throw capacityReached();
    const { done, isReached } = await inTurn(signal, work);
    if (wait === 0) return done;
    const left = Math.max(0, timeoutMs() ?? Number.POSITIVE_INFINITY);
    const bounds = {
      timeoutMs: Math.min(wait, left - Math.min(DESCRIPTION_MS, left / 4)),
      signal: AbortSignal.any([signal, stopping]),
    };
    if (!(await watch.until(group, isReached, bounds)))
      throw notReached(group, await inTurn(signal, () => readGroup(database, group)));
    return done;
  };
}

function notReached(group: string, { control, members, restart }: GroupRecord): ConnectError {
  const state = observe(members, control.desired) ?? "UNKNOWN";
  const step = restart !== undefined && restart.endedAt === undefined ? restart.step : undefined;
  const living = members.filter(({ gone }) => !gone);
  const workers = living.map(({ state: own, worker }) => `${worker} is ${own}`);
  const aim =
    step === undefined ? `to be ${control.desired} and is not yet` : `being restarted still (${step})`;
  // The workers are not what it waits for then.
  const isHeld = step === "DRAINING" && living.every(({ state: own }) => own === "STOPPED");
  return toConnectError({
    code: Code.DeadlineExceeded,
    reason: "DEADLINE_EXCEEDED",
    message:
      `${formatConsumerName(group)} is ${aim}: the command stands, and GetConsumer tells how it gets on. ` +
      (living.length === 0 ? "No worker of it lives." : `${workers.slice(0, 5).join(", ")}.`) +
      (isHeld
        ? " It waits until Kafka has nobody in the group: workers that are gone leave it within seconds, strangers have to be stopped."
        : ""),
    metadata: { desired_state: control.desired, observed_state: state, ...(step && { restart_step: step }) },
  });
}
