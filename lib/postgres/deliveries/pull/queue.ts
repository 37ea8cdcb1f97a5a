import { type Sharing } from "#core/subscriptions/sharing.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";

import { orm } from "../../db/orm.ts";
import { type Database } from "../../db/pool.ts";
import { selectList } from "../../db/select-list.ts";
import { pipelinedTransaction, RollbackError, type Tx } from "../../db/tx.ts";
import { IS_HELD } from "../../restores/hold.ts";
import { subscriptions } from "../../schema/tables/deliveries.ts";
import { QUEUE_SETTINGS, type SubscriptionRow } from "../../subscriptions/queue.ts";
import { isNamed, type SubscriptionRef } from "../../subscriptions/restriction.ts";
import { type UngroupedCursor } from "./ungrouped.ts";

/** Planner settings for the pool that serves pull clients. Plans are reused, because planning a pull takes longer than running it. */
export const PULL_SETTINGS: Readonly<Record<string, string>> = {
  ...QUEUE_SETTINGS,
  plan_cache_mode: "force_generic_plan",
};

/** What a server remembers of a pull subscription, so that a call can send its statements without looking it up first. */
export interface PullQueue extends Readonly<Pick<SubscriptionRow, "key" | "uid" | "ordered">> {
  /** Until then, by `performance.now()`, an isolated delivery is handed out only if no other is due. */
  isolatedTurnAt: number;
  /** As of the latest pull. If they have changed since, the next pull reads the queue twice. */
  settings?: Sharing;
  ungrouped?: UngroupedCursor;
}

/** A transaction that holds a pull subscription's queue lock, and the subscription as of that lock. */
export interface LockedPullQueue {
  readonly tx: Tx;
  readonly subscription: Pick<
    SubscriptionRow,
    "key" | "id" | "state" | "retry" | "revision" | "tenant" | "ordered"
  > & {
    readonly destination: PullDestination;
    /** The database is on hold after a restore. */
    readonly isHeld: boolean;
  };
}

/** Whether a subscription hands out deliveries at all. */
export function handsOut({ state, isHeld }: LockedPullQueue["subscription"]): boolean {
  return state === "ACTIVE" && !isHeld;
}

/** The subscription of a {@link PullQueue} has been deleted. Another may have its name by now. */
export class QueueGoneError extends RollbackError {}

/** Looks a subscription up. Returns undefined if there is none. */
export async function findPullQueue(
  db: Database,
  ref: SubscriptionRef,
): Promise<PullQueue | "not pulled" | undefined> {
  const { key, uid, ordered, destination } = subscriptions;
  const [row] = await orm(db.pool)
    .select({ key, uid, ordered, destination })
    .from(subscriptions)
    .where(isNamed(ref));
  if (row === undefined) return undefined;
  if (row.destination.kind !== "pull") return "not pulled";
  return { key: row.key, uid: row.uid, ordered: row.ordered, isolatedTurnAt: 0, settings: row.destination };
}

const COLUMNS = selectList<LockedPullQueue["subscription"]>({
  key: subscriptions.key,
  id: subscriptions.id,
  state: subscriptions.state,
  retry: subscriptions.retry,
  revision: subscriptions.revision,
  tenant: subscriptions.tenant,
  ordered: subscriptions.ordered,
  destination: subscriptions.destination,
  isHeld: IS_HELD,
});

const LOCK = "select from delivery.queue where subscription = $1 for no key update";

// A separate statement, because a join would return the subscription as it was before the wait for the lock. It compares
// the uid, because after a failover or a restore another subscription can get the key.
const SUBSCRIPTION = `
select ${COLUMNS} from delivery.subscription where key = $1 and uid = $2 and deleted_at is null`;

/**
 * Defers the statements that take the queue lock and read the subscription. Once they have run, the returned function gives
 * the locked queue. It throws QueueGoneError if the subscription has been deleted.
 */
export function deferQueueLock(tx: Tx, { key, uid }: PullQueue): () => LockedPullQueue {
  tx.defer({ name: "pull.lock", text: LOCK, values: [key] });
  const found = tx.defer<LockedPullQueue["subscription"]>({
    name: "pull.subscription",
    text: SUBSCRIPTION,
    values: [key, uid],
  });
  return () => {
    const [subscription] = found().rows;
    if (subscription === undefined) throw new QueueGoneError("The subscription has been deleted.");
    return { tx, subscription };
  };
}

/**
 * Runs `work` in a transaction with the queue lock.
 *
 * @throws QueueGoneError if the subscription has been deleted.
 */
export function withPullQueue<T>(
  db: Database,
  queue: PullQueue,
  work: (locked: LockedPullQueue) => Promise<T>,
): Promise<T> {
  return pipelinedTransaction(db, async (tx) => {
    const lockedQueue = deferQueueLock(tx, queue);
    await tx.flush();
    return work(lockedQueue());
  });
}
