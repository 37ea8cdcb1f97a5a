import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { withinStep } from "#core/store/steps.ts";
import { type EventStore } from "#core/store/store.ts";
import { BYTES_PER_REQUEST, type TenantLimits } from "#core/tenants/limits.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { INFINITE_MICROS, microsSql } from "../db/encoding/columns.ts";
import { and, eq, isNull, type PgUpdateSetSource, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { createDeliveries } from "../deliveries/create.ts";
import { readCutoff, requeueCutoffOf } from "../subscriptions/cancellations.ts";
import { type LockedQueue, lockQueue, retryListedNow, type SubscriptionRow } from "../subscriptions/queue.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { cancelUnlessRetried } from "../deliveries/repair.ts";
import { readStatesWhere } from "../deliveries/summary/selection.ts";
import { reinstate, requeue, stopCancelling } from "../deliveries/transitions.ts";
import { wakeQueues } from "../subscriptions/wakeups.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";
import { recoveries, recoveryItems } from "../schema/tables/recoveries.ts";
import { isOverBudget, spendBudgets } from "../tenants/budget.ts";
import { recordStep } from "./cancellation-steps.ts";
import { conditionOf, needsEvent, statesOf } from "./deliveries.ts";
import { loadRecoverable, SMALL_STEP_ROWS, STEP_ROWS } from "./events.ts";
import { type Listed } from "./listing.ts";
import { addToCounts, type PlanItem, planPage, searchPage } from "./plan.ts";
import { IS_RUNNING, type RecoveryRow } from "./store.ts";

// A recovery first writes its whole plan to recovery_item and then queues it. The range is searched by event time, but
// deliveries must be queued in log order, and only a complete plan can be sorted.
//
// A cancellation needs no order, so it cancels each page as it finds it. It also covers events that were in the log but not
// yet stored at its cutoff, and their deliveries can appear behind its cursor (invariant 8). So it goes through the queue
// again and again, until a pass has begun after all those events were stored.
//
// A repair of the event store brings lost events back without changing their deliveries. So a job that selects by event counts
// the lost events as not stored yet: a recovery waits for them, and a cancellation makes another pass.
//
// Each step is one transaction that locks the recovery's row and commits its work together with its progress. So any worker
// can take the next step, and a crash neither loses nor repeats anything.

type Progress = PgUpdateSetSource<typeof recoveries>;

/** What a step did, and how much that writes. */
interface Step {
  readonly progress: Progress;
  readonly bytes: number;
  /** Deliveries may have become due. */
  readonly hasDue?: boolean;
}

const CANCELLED: Step = { progress: { state: "CANCELLED", endedAt: sql`now()` }, bytes: 0 };
const COMPLETED: Step = { progress: { state: "COMPLETED", endedAt: sql`now()` }, bytes: 0 };

/**
 * What queuing a delivery takes from a tenant's write budget: one row version to queue it, one to lease it, and an attempt.
 * The last two are charged in advance, so that pulling and acknowledging it is free.
 */
const QUEUED_BYTES = 2 * WRITTEN_BYTES.delivery + WRITTEN_BYTES.attempt;

/**
 * What cancelling a delivery takes from that budget: a new row version, and at most one row of delivery.notice, which is no
 * larger.
 */
const CANCELLED_BYTES = 2 * WRITTEN_BYTES.delivery;

/** A cancellation completes this long after its last page, when no worker still holds one of its deliveries ready to send. */
const SETTLE_MS = 2 * MAX_STALE_MS;

/** How often a cancellation looks whether storing has moved on. */
const STORING_POLL_MS = 500;

/**
 * What reading takes from that budget, although it writes nothing. As in a tenant's calls, a millisecond of work costs as
 * much as one request. A millisecond is assumed to read 10 events, or 10,000 bytes of payload.
 */
const READ_BYTES = { perEvent: BYTES_PER_REQUEST / 10, perPayloadByte: BYTES_PER_REQUEST / 10_000 };

/** The ids of the running recoveries. */
export async function listRunning(db: Database): Promise<readonly bigint[]> {
  const rows = await orm(db.pool).select({ id: recoveries.id }).from(recoveries).where(IS_RUNNING);
  return rows.map(({ id }) => id);
}

/**
 * Takes one step of a recovery, and returns the time until the next. That is Infinity if it has ended, if another worker is
 * taking a step, or if it must wait for its tenant's budget or for lost events.
 */
export async function takeStep(
  db: Database,
  store: EventStore<Tx>,
  id: bigint,
  tenantLimits: TenantLimits,
): Promise<number> {
  const [seen] = await orm(db.pool)
    .select({
      recovery: recoveries,
      subscription: subscriptions,
      mustWait: isOverBudget(sql`subscription.tenant`),
    })
    .from(recoveries)
    .innerJoin(subscriptions, eq(subscriptions.key, recoveries.subscription))
    .where(and(eq(recoveries.id, id), IS_RUNNING, isNull(subscriptions.deletedAt)));
  if (seen?.mustWait) return Infinity;
  const searched =
    seen?.recovery.planned === false
      ? await searchPage(db, store, seen.subscription, seen.recovery, seen.recovery.cursor)
      : undefined;
  let changedQueue: number | undefined;
  const waitMs = await transaction(db, async (tx) => {
    const idleMs = sql<number>`date_part('epoch', clock_timestamp() - ${recoveries.updatedAt}) * 1000`;
    const [row] = await orm(tx)
      .select({ found: recoveries, idleMs })
      .from(recoveries)
      .where(and(eq(recoveries.id, id), IS_RUNNING))
      .for("no key update", { skipLocked: true });
    if (row === undefined) return Infinity;
    const { found } = row;
    // Another worker has planned the page that was searched.
    if (searched !== undefined && found.updatedAt !== seen!.recovery.updatedAt) return Infinity;
    if (found.planned && found.cancelled > 0n && row.idleMs < SETTLE_MS) return SETTLE_MS - row.idleMs;
    const step = await advance(tx, store, found, searched, tenantLimits);
    if (typeof step === "number") return step;
    await orm(tx)
      .update(recoveries)
      .set({
        ...step.progress,
        error: null,
        updatedAt: sql`clock_timestamp()`,
      })
      .where(eq(recoveries.id, id));
    if (step.hasDue) changedQueue = found.subscription;
    return 0;
  });
  if (changedQueue !== undefined) wakeQueues(db, [changedQueue]);
  return waitMs;
}

/** Records why a step failed, until the next one succeeds. */
export async function recordFailure(db: Database, id: bigint, error: string): Promise<void> {
  await orm(db.pool)
    .update(recoveries)
    .set({ error })
    .where(and(eq(recoveries.id, id), IS_RUNNING));
}

const DISCARD = `
delete from delivery.recovery_item where ctid = any(array(
  select ctid from delivery.recovery_item
  where recovery = any(array(select id from delivery.recovery where state = 'CANCELLED')) limit 10000 for update skip locked))`;

/** Removes a batch of the items that cancelled recoveries left. Returns whether there were any. */
export async function discardCancelledItems(db: Database): Promise<boolean> {
  const { rowCount } = await db.pool.query(DISCARD);
  return rowCount !== 0;
}

/** Returns what the step did, or how long to wait. */
async function advance(
  tx: Tx,
  store: EventStore<Tx>,
  recovery: RecoveryRow,
  searched: Listed | undefined,
  tenantLimits: TenantLimits,
): Promise<Step | number> {
  const [subscription] = await orm(tx)
    .select()
    .from(subscriptions)
    .where(eq(subscriptions.key, recovery.subscription));
  if (subscription?.deletedAt !== null) return CANCELLED;
  if (recovery.mode !== "CANCEL") {
    const lost = await countLost(tx, store, recovery);
    if (lost !== recovery.unstored) return { progress: { unstored: lost }, bytes: 0 };
    if (lost > 0n) return Infinity;
  }
  const current = await beginPass(tx, store, recovery);
  if (current === undefined) return STORING_POLL_MS;
  const step = await (current.planned
    ? queue(tx, store, current)
    : plan(tx, store, subscription, current, searched));
  if (subscription.tenant !== null)
    await spendBudgets(tx, new Map([[subscription.tenant, WRITTEN_BYTES.row + step.bytes]]), tenantLimits);
  return step;
}

/** How many events that a job would have to read are lost. */
async function countLost(tx: Tx, store: EventStore<Tx>, recovery: RecoveryRow): Promise<bigint> {
  const readsEvents = statesOf(recovery) === undefined || needsEvent(recovery);
  if (store.countLost === undefined || !readsEvents) return 0n;
  const times = recovery.byFailureTime ? { since: -INFINITE_MICROS, until: null } : recovery;
  return BigInt(await store.countLost(tx, times));
}

/** Begins a cancellation's next pass, if it is between two. Returns undefined if nothing was stored since the last. */
async function beginPass(
  tx: Tx,
  store: EventStore<Tx>,
  recovery: RecoveryRow,
): Promise<RecoveryRow | undefined> {
  if (recovery.logEnds === null || recovery.planned || recovery.cursor !== null) return recovery;
  const unstored = (await readCutoff(tx, recovery)).unstored + (await countLost(tx, store, recovery));
  if (recovery.passStartedAt !== null && unstored === recovery.unstored) return undefined;
  const { rows } = await tx.query<{ now: string }>({
    text: `select ${microsSql("statement_timestamp()")} as now`,
  });
  return { ...recovery, unstored, passStartedAt: BigInt(rows[0]!.now) };
}

async function plan(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  recovery: RecoveryRow,
  searched: Listed | undefined,
): Promise<Step> {
  const { items, next, read } = await planPage(tx, store, subscription, recovery, recovery.cursor, searched);
  const step = await (recovery.mode === "CANCEL" ? cancel : save)(tx, recovery, items);
  const { unstored, passStartedAt } = recovery;
  const planned = next === undefined && unstored === 0n;
  return {
    ...step,
    progress: { cursor: next ?? null, planned, unstored, passStartedAt, ...step.progress },
    bytes: step.bytes + read.events * READ_BYTES.perEvent + read.payloadBytes * READ_BYTES.perPayloadByte,
  };
}

async function save(tx: Tx, { id }: RecoveryRow, items: readonly PlanItem[]): Promise<Step> {
  if (items.length > 0)
    await orm(tx)
      .insert(recoveryItems)
      .values(items.map((item) => ({ ...item, recovery: id })));
  return { progress: {}, bytes: items.length * WRITTEN_BYTES.planItem };
}

async function cancel(tx: Tx, recovery: RecoveryRow, items: readonly PlanItem[]): Promise<Step> {
  if (items.length === 0) return { progress: {}, bytes: 0 };
  const locked = await lockQueue(tx, recovery.subscription);
  if (locked?.subscription.deletedAt !== null) return CANCELLED;
  const ids = items.map(({ sequence }) => sequence);
  const count = await recordStep(locked, recovery.id, () =>
    cancelUnlessRetried(locked, ids, requeueCutoffOf(recovery)),
  );
  return {
    progress: { cancelled: recovery.cancelled + BigInt(count) },
    bytes: WRITTEN_BYTES.row + count * CANCELLED_BYTES,
    hasDue: true,
  };
}

async function queue(tx: Tx, store: EventStore<Tx>, recovery: RecoveryRow): Promise<Step> {
  const locked = await lockQueue(tx, recovery.subscription);
  if (locked?.subscription.deletedAt !== null) return CANCELLED;
  const { storedAt, sequence, id } = recoveryItems;
  const isOwn = eq(recoveryItems.recovery, recovery.id);
  const front = await orm(locked.tx)
    .select()
    .from(recoveryItems)
    .where(isOwn)
    .orderBy(storedAt, sequence, id)
    .limit(locked.subscription.tenant === null ? STEP_ROWS : SMALL_STEP_ROWS);
  const isRetry = statesOf(recovery) !== undefined;
  const items = isRetry ? front : withinStep(front);
  const last = items.at(-1);
  if (last === undefined) return COMPLETED;
  const isTaken = sql`(${storedAt}, ${sequence}, ${id}) <= (${sql.param(last.storedAt, storedAt)}, ${last.sequence}, ${last.id})`;
  await orm(locked.tx).delete(recoveryItems).where(and(isOwn, isTaken));
  const progress = await (isRetry ? retry(locked, recovery, items) : send(locked, store, recovery, items));
  return { progress, bytes: items.length * QUEUED_BYTES, hasDue: true };
}

async function retry(
  locked: LockedQueue,
  recovery: RecoveryRow,
  items: readonly PlanItem[],
): Promise<Progress> {
  const { mode, retried, replayed } = recovery;
  const ids = items.map(({ sequence }) => sequence);
  // Some may have been retried by hand, and delivered, since they were planned.
  const states = await readStatesWhere(
    locked.tx,
    ids,
    and(sql.raw(`not is_erased and not ${IS_PRIVATE}`), conditionOf(recovery)),
  );
  const wanted = statesOf(recovery)!;
  const unchanged = ids.filter((id) => wanted.some((state) => state === states.get(id)));
  const retrying = unchanged.filter((id) => states.get(id) === "RETRYING");
  if (retrying.length > 0) await retryListedNow(locked, retrying);
  const count = await (mode === "UNDO_CANCEL" ? reinstate : requeue)(locked, unchanged);
  const leased = mode === "UNDO_CANCEL" ? await stopCancelling(locked, ids) : 0;
  return {
    retried: retried + BigInt(count + leased + retrying.length),
    replayed: replayed + BigInt(unchanged.filter((id) => states.get(id) === "DELIVERED").length),
  };
}

async function send(
  locked: LockedQueue,
  store: EventStore<Tx>,
  recovery: RecoveryRow,
  items: readonly PlanItem[],
): Promise<Progress> {
  const { tx, subscription } = locked;
  // A type may have become private since the plan was made.
  const visibility = await readVisibility(orm(tx), subscription.tenant ?? undefined);
  const found = await loadRecoverable(tx, store, { ...recovery, visibility }, items);
  const firstSince = recovery.isCatchUp && subscription.ordered ? recovery.startedAt : undefined;
  // New and existing deliveries take turns, so that together they keep the order of the plan.
  for (const run of runsOf(found, ({ existing }) => existing === undefined)) {
    const ids = run.flatMap(({ existing }) => existing?.id ?? []);
    if (ids.length > 0) await requeue(locked, ids);
    else
      await createDeliveries(
        tx,
        run.map(({ stored, storedAt }) => ({ stored, storedAt, firstSince, recipients: [subscription] })),
      );
  }
  return addToCounts(recovery.mode, recovery, found);
}

/** Splits a list wherever the result of `test` changes. */
function runsOf<T>(items: readonly T[], test: (item: T) => boolean): readonly (readonly T[])[] {
  const runs: T[][] = [];
  for (const item of items) {
    const last = runs.at(-1);
    if (last !== undefined && test(last[0]!) === test(item)) last.push(item);
    else runs.push([item]);
  }
  return runs;
}
