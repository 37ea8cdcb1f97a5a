import { and, count, desc, eq, isNull, lt, type SQL, sql } from "../db/drizzle.ts";
import { announceJob } from "../db/jobs.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";
import { recoveries } from "../schema/tables/recoveries.ts";
import { isOverBudget } from "../tenants/budget.ts";
import { type ChildRef, isIn, isParentOf, type SubscriptionSet } from "../subscriptions/restriction.ts";

export type RecoveryRow = typeof recoveries.$inferSelect;

/** What to recover or cancel. The range is of event times or times of failure, and a null `until` means no limit. */
export type RecoveryRange = Pick<RecoveryRow, "mode" | "since" | "until" | "byFailureTime" | "filter"> &
  Partial<Pick<RecoveryRow, "startedAt" | "passStartedAt" | "isCatchUp" | "selection" | "undoes">> &
  Partial<Snapshot>;

/** The moment of a plan. A recovery that keeps to it leaves out what has happened since. Without a plan, `snapshotAt` is null. */
export type Snapshot = Pick<RecoveryRow, "snapshotAt" | "logEnds" | "followsRecovery">;

/** See RecoveryCounts in proto/weir/v1/delivery.proto. */
export type RecoveryCounts = Pick<
  RecoveryRow,
  "retried" | "replayed" | "created" | "mayRepeat" | "cancelled"
>;

/** A recovery, with the id of its subscription. */
export type RecoveryView = RecoveryRow & {
  readonly subscriptionId: string;
  /** Its tenant has overspent, so it takes no step now. */
  readonly mustWait?: boolean;
};

/** SQL: a recovery that has not ended. */
export const IS_RUNNING: SQL = sql`${recoveries.state} = 'RUNNING'`;

/**
 * Starts a recovery. If one is already running, returns that one with `isNew` false.
 *
 * @param limit how many recoveries the subscription's tenant may have running. Beyond that, the result is "limit".
 */
export async function startRecovery(
  { tx, subscription: { key, id: subscriptionId, tenant } }: LockedQueue,
  range: RecoveryRange,
  startedBy: string,
  limit: number,
): Promise<{ readonly recovery: RecoveryView; readonly isNew: boolean } | "limit"> {
  // Not left to the unique index: the insert would wait for a step that is itself waiting for the queue lock.
  const [running] = await orm(tx)
    .select()
    .from(recoveries)
    .where(and(eq(recoveries.subscription, key), IS_RUNNING));
  if (running !== undefined) return { recovery: { ...running, subscriptionId }, isNew: false };
  if (tenant !== null && (await countRunning(tx, tenant)) >= limit) return "limit";
  const [row] = await orm(tx)
    .insert(recoveries)
    .values({ ...range, subscription: key, startedBy })
    .returning();
  await announceJob(tx);
  return { recovery: { ...row!, subscriptionId }, isNew: true };
}

/** Whether a subscription has a recovery that has not ended. */
export async function hasRunningRecovery(db: Database, subscription: number): Promise<boolean> {
  const rows = await orm(db.pool)
    .select({ id: recoveries.id })
    .from(recoveries)
    .where(and(eq(recoveries.subscription, subscription), IS_RUNNING));
  return rows.length > 0;
}

/** The count cannot grow until `tx` ends. */
async function countRunning(tx: Tx, tenant: string): Promise<number> {
  const text = "select pg_advisory_xact_lock(hashtext('weir.recoveries'), hashtext($1))";
  await tx.query({ text, values: [tenant] });
  const [row] = await orm(tx)
    .select({ count: count() })
    .from(recoveries)
    .innerJoin(subscriptions, eq(subscriptions.key, recoveries.subscription))
    .where(and(eq(subscriptions.tenant, tenant), isNull(subscriptions.deletedAt), IS_RUNNING));
  return row!.count;
}

/** Cancels a recovery, unless it has ended. Once this resolves, it queues or cancels nothing more. */
export async function cancelRecovery(db: Database, id: bigint): Promise<void> {
  await orm(db.pool)
    .update(recoveries)
    .set({ state: "CANCELLED", error: null, endedAt: sql`now()` })
    .where(and(eq(recoveries.id, id), IS_RUNNING));
}

/** Returns one recovery, even if its subscription was deleted. */
export async function getRecovery(
  db: Database,
  ref: ChildRef,
  signal?: AbortSignal,
): Promise<RecoveryView | undefined> {
  const isNamed = and(eq(recoveries.id, ref.id), isParentOf(ref));
  const [view] = await selectViews(db, isNamed, 1, signal);
  return view;
}

/** Lists the recoveries of one subscription or of all in a set, newest first, starting below the id `before`. */
export function listRecoveries(
  db: Database,
  query: SubscriptionSet & {
    readonly subscription: number | undefined;
    readonly before: bigint | undefined;
    readonly limit: number;
  },
  signal?: AbortSignal,
): Promise<readonly RecoveryView[]> {
  const { subscription, before, limit } = query;
  const condition = and(
    isIn(query),
    isNull(subscriptions.deletedAt),
    subscription === undefined ? undefined : eq(recoveries.subscription, subscription),
    before === undefined ? undefined : lt(recoveries.id, before),
  );
  return selectViews(db, condition, limit, signal);
}

/**
 * Lists the operator's catch-ups that have made no progress for `idleMs`, and those that were stopped in the last day,
 * unless a backfill has since covered their range. The newest come first.
 */
export function listHaltedCatchUps(
  db: Database,
  idleMs: number,
  limit: number,
  signal: AbortSignal,
): Promise<readonly RecoveryView[]> {
  const isStuck = sql`${IS_RUNNING} and recovery.updated_at < now() - ${idleMs} * interval '1 ms'`;
  const hasLeftGap = sql`recovery.state = 'CANCELLED' and recovery.ended_at > now() - interval '24 h' and not exists (
    select from delivery.recovery as backfill
    where backfill.subscription = recovery.subscription and backfill.state = 'COMPLETED' and backfill.mode in ('MISSING', 'ALL')
      and backfill.filter = '' and backfill.selection is null
      and backfill.since <= recovery.since and (backfill.until is null or backfill.until >= recovery.started_at))`;
  const isOwn = and(isNull(subscriptions.tenant), isNull(subscriptions.deletedAt));
  return selectViews(db, and(isOwn, recoveries.isCatchUp, sql`(${isStuck} or ${hasLeftGap})`), limit, signal);
}

async function selectViews(
  db: Database,
  condition: SQL | undefined,
  limit: number,
  signal: AbortSignal | undefined,
): Promise<readonly RecoveryView[]> {
  const rows = await ormRead(db, signal)
    .select({
      recovery: recoveries,
      subscriptionId: subscriptions.id,
      mustWait: isOverBudget(sql`${subscriptions.tenant}`),
    })
    .from(recoveries)
    .innerJoin(subscriptions, eq(subscriptions.key, recoveries.subscription))
    .where(condition)
    .orderBy(desc(recoveries.id))
    .limit(limit);
  return rows.map(({ recovery, ...rest }) => ({ ...recovery, ...rest }));
}
