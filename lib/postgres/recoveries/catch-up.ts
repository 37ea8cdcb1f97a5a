import { and, eq, lte } from "../db/drizzle.ts";
import { type Orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { RollbackError } from "../db/tx.ts";
import { recoveries } from "../schema/tables/recoveries.ts";
import { oldestUnfinished } from "../subscriptions/backlog.ts";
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

const HAS_PAST_EVENTS = `
select from delivery.subscription join delivery.recovery on recovery.subscription = key
where key = $1 and is_catch_up
  and (recovery.state = 'RUNNING' or exists (select from ${oldestUnfinished("recovery.updated_at", 1)}))`;

/** Whether a subscription's catch-up is running, or has left a backlog that is still waiting. */
export async function hasPastEventsToDeliver(db: Database, key: number): Promise<boolean> {
  return (await db.pool.query(HAS_PAST_EVENTS, [key])).rowCount === 1;
}
