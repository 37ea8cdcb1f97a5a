import { and, eq, lte } from "../db/drizzle.ts";
import { type Orm } from "../db/orm.ts";
import { RollbackError } from "../db/tx.ts";
import { recoveries } from "../schema/tables/recoveries.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { type CatchUp } from "../subscriptions/read.ts";
import { IS_RUNNING, startRecovery } from "./store.ts";

/** The subscription's tenant has as many running recoveries as it may. */
export class RecoveryLimitError extends RollbackError {}

/**
 * Starts the recovery that queues the stored events from an event time on. Call it in the transaction that
 * creates the subscription: an event is then either stored before it, and found by the recovery, or fanned out after it.
 *
 * @throws RecoveryLimitError
 */
export async function startCatchUp(
  locked: LockedQueue,
  since: bigint,
  startedBy: string,
  limit: number,
): Promise<CatchUp> {
  const range = {
    mode: "MISSING",
    since,
    until: null,
    byFailureTime: false,
    filter: "",
    isCatchUp: true,
  } as const;
  const started = await startRecovery(locked, range, startedBy, limit);
  if (started === "limit") throw new RecoveryLimitError("Too many running recoveries.");
  return { recovery: String(started.recovery.id), readTime: String(since), queued: "0" };
}

/** Whether a subscription has a running catch-up. Given an event time, the catch-up must cover it. */
export async function isCatchingUpOn(
  reader: Pick<Orm, "select">,
  key: number,
  time?: bigint,
): Promise<boolean> {
  const { id, subscription, isCatchUp, since } = recoveries;
  const found = await reader
    .select({ id })
    .from(recoveries)
    .where(
      and(eq(subscription, key), IS_RUNNING, isCatchUp, time === undefined ? undefined : lte(since, time)),
    );
  return found.length > 0;
}
