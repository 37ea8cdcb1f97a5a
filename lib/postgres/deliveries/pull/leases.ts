import {
  afterAttempt,
  type Attempt,
  CANCELLED,
  LEASE_EXPIRED,
  withDelay,
} from "#core/deliveries/delivery.ts";
import { expireLateRetry, isTooOld } from "#core/deliveries/eligibility.ts";
import { afterExpiry } from "#core/deliveries/isolation.ts";
import { parseLeaseholder } from "#core/subscriptions/consumer.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";

import { and, eq, type SQL, sql } from "../../db/drizzle.ts";
import { type Orm, prepared } from "../../db/orm.ts";
import { CHANGE, IS, IS_LEASE_EXPIRED } from "../../schema/delivery-states.ts";
import { deliveries } from "../../schema/tables/deliveries.ts";
import { skipsOldLeases } from "../../schema/delivery-lookups.ts";
import { blockHandovers, type QueueLock } from "../../subscriptions/queue.ts";
import { type EventSource } from "../due.ts";
import { expire } from "../expiry.ts";
import { markUserEvents } from "../failures.ts";
import { unparkNext } from "../ordering.ts";
import { applyUpdates, finish, QUEUED_DELIVERY } from "../transitions.ts";
import { type DeliveryUpdate } from "../updates.ts";

// Extends the leases of pull clients, and ends those that are not acknowledged. A lease that has run out is still current
// until its expiry is recorded: until then nobody else has the delivery, and the client's word is the better information.

/** One lease of one delivery. The next lease of the same delivery has another `leasedAt`. */
export interface PullLease {
  readonly id: bigint;
  /** Microseconds since 1970. */
  readonly leasedAt: bigint;
}

const IDS = "$1::int8[]";

const MAX_EXPIRED_AT_ONCE = 1_000;
/** A handler that keeps naming a past time must not get its event in a busy loop. */
const MIN_POSTPONEMENT_MS = 1_000;

/** SQL: how long a leased delivery has been held. */
export const LEASE_DURATION_MS = "date_part('epoch', least(due_at, clock_timestamp()) - leased_at) * 1000";

/** A client's nack or rejection. */
export interface Failure extends Pick<Attempt, "error"> {
  readonly outcome: "RETRYABLE" | "REJECTED";
  /** Replaces the schedule's delay. */
  readonly delayMs?: number | undefined;
}

/** Records a failed attempt for each lease that is still current, and returns those. */
export async function fail(
  locked: QueueLock,
  store: EventSource,
  leases: readonly PullLease[],
  { outcome, error, delayMs }: Failure,
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  await endLeases(locked, store, current, { outcome, error }, (delivery) => ({
    transition: withDelay(
      afterAttempt(delivery, { outcome, probe: false }, locked.subscription.retry),
      delayMs,
    ),
  }));
  return current;
}

/** Ends each lease that is still current without an attempt, and returns those. Their deliveries keep their places. */
export async function release(
  locked: QueueLock,
  leases: readonly PullLease[],
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  await giveBack(locked, current, CHANGE.release(IDS));
  return current;
}

/** Like {@link release}, for what the persist worker has leased to a long poll. */
export async function releaseHandedOver(locked: QueueLock, waitId: bigint): Promise<void> {
  // A transaction whose connection was lost may still be committing.
  await blockHandovers(locked.tx, locked.subscription.key);
  const leased = await readHandedOver(locked.tx, { key: locked.subscription.key, waitId });
  await giveBack(locked, leased, CHANGE.release(IDS));
}

/** A time in milliseconds since 1970, or a delay from now by the database's clock. */
export type DueTime = number | { readonly delayMs: number };

/**
 * Like {@link release}, but the deliveries are not due before `due`. Those that would be too old by then expire.
 */
export async function postpone(
  locked: QueueLock,
  store: EventSource,
  leases: readonly PullLease[],
  due: DueTime,
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  if (current.length === 0) return current;
  const { now } = current[0]!;
  const time = typeof due === "number" ? due : now + due.delayMs;
  const dueAt = Math.ceil(Math.max(time, now + MIN_POSTPONEMENT_MS));
  const kept = await expireTooOldAt(locked, store, current, dueAt);
  await giveBack(locked, kept, CHANGE.postpone(IDS, "$2::timestamptz"), new Date(dueAt));
  // A handler that postpones a delivery on which it had failed works again, so the subscription stops counting as
  // failing. Its next success may be days away. Postponing a new delivery says nothing about earlier failures.
  if (kept.some(({ state }) => state === "RETRYING"))
    locked.tx.defer({
      text: "update delivery.queue set failing_since = null where subscription = $1",
      values: [locked.subscription.key],
    });
  return current;
}

/**
 * Like {@link release}, but the deliveries are not due for `backoffMs`. Those that would be too old by then expire. Unlike a
 * postponement, it does not restart the time after which they are late.
 */
export async function backOff(
  locked: QueueLock,
  store: EventSource,
  leases: readonly PullLease[],
  backoffMs: number,
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  if (current.length === 0) return current;
  const dueAt = Math.ceil(current[0]!.now + backoffMs);
  const kept = await expireTooOldAt(locked, store, current, dueAt);
  await giveBack(locked, kept, CHANGE.backOff(IDS, "$2::timestamptz"), new Date(dueAt));
  return current;
}

/** Expires the deliveries that would be past the maximum age at a time, and returns the others. */
async function expireTooOldAt(
  locked: QueueLock,
  store: EventSource,
  leased: readonly Leased[],
  time: number,
): Promise<readonly Leased[]> {
  const limit = { maxAgeMs: locked.subscription.retry.maxAgeMs, now: time };
  const { tooOld = [], kept = [] } = Object.groupBy(leased, (delivery) =>
    !delivery.isCancelling && isTooOld(delivery, limit) ? "tooOld" : "kept",
  );
  await expire(locked, store, tooOld);
  return kept;
}

/** Ends leases with a statement that has {@link IDS} as its first parameter. Deliveries that are being cancelled are finished instead. */
async function giveBack(
  locked: QueueLock,
  leased: readonly Leased[],
  text: string,
  ...values: unknown[]
): Promise<void> {
  const {
    tx,
    subscription: { key },
  } = locked;
  await finish(
    locked,
    leased.filter(({ isCancelling }) => isCancelling),
    CANCELLED,
  );
  const kept = leased.filter(({ isCancelling }) => !isCancelling);
  tx.defer({ text, values: [kept.map(({ id }) => id), ...values] });
  // Undoing a cancellation can have brought back an earlier delivery of the same key, which was parked because of this lease.
  unparkNext(
    tx,
    kept.flatMap(({ orderKey }) => (orderKey === null ? [] : { key, orderKey })),
  );
}

/** Makes each lease that is still current end `leaseMs` from now, and returns those. */
export async function extend(
  locked: QueueLock,
  leases: readonly PullLease[],
  leaseMs: number,
): Promise<readonly (PullLease & { readonly isCancelling: boolean })[]> {
  const current = await findCurrent(locked, leases);
  locked.tx.defer({
    text: CHANGE.extendLease(IDS, "$2"),
    values: [current.map(({ id }) => id), leaseMs],
  });
  return current;
}

// Computes `ExpiredLease.nextExpiryMs`. The leases of a crashed client end at different times, so the last
// would seem to have been alone. The queue therefore keeps the time of the latest expiry, and a lease that
// began before that gets 0. The main query sees `pull_expired_at` as it was before the update.
const NOTE_EXPIRY = `
with noted as (
  update delivery.queue
  set pull_expired_at = greatest(pull_expired_at, (select max(due_at) from delivery.delivery where id = any($2::int8[])))
  where subscription = $1
)
select id, case when leased_at < (select pull_expired_at from delivery.queue where subscription = $1) then 0 else (
    select date_part('epoch', other.due_at - expired.due_at) * 1000 from delivery.delivery as other
    where other.subscription = $1 and other.leased_at < expired.due_at and other.id <> expired.id and ${skipsOldLeases("$1")}
    order by other.due_at limit 1
  ) end as next_expiry_ms
from delivery.delivery as expired where id = any($2::int8[])`;

/**
 * Ends a batch of expired leases, and returns how many. Each is a failed attempt, except in a run or after a handover,
 * where Weir cannot tell which deliveries the client has begun.
 */
export async function expireLeases(locked: QueueLock, store: EventSource): Promise<number> {
  const expired = await readExpired(locked.tx, { key: locked.subscription.key });
  if (expired.length === 0) return 0;
  const { key, retry, destination } = locked.subscription;
  const { leaseMs } = destination as PullDestination;
  const { rows } = await locked.tx.query<{ id: string; next_expiry_ms: number | null }>({
    text: NOTE_EXPIRY,
    values: [key, expired.map(({ id }) => id)],
  });
  const nextExpiries = new Map(rows.map((row) => [BigInt(row.id), row.next_expiry_ms]));
  // A run ends as a whole. Otherwise a later delivery could be acknowledged, and an earlier one be repeated after it.
  const orderKeys = expired.filter(({ isInRun }) => isInRun).map(({ orderKey }) => orderKey);
  if (orderKeys.length > 0)
    await giveBack(locked, await readRuns(locked.tx, { key, orderKeys }), CHANGE.expireRun(IDS));
  const handedOver = expired.filter(({ isHandedOver }) => isHandedOver);
  if (handedOver.length > 0) await giveBack(locked, handedOver, CHANGE.release(IDS));
  const single = expired.filter(({ isInRun, isHandedOver }) => !isInRun && !isHandedOver);
  await endLeases(locked, store, single, { outcome: "RETRYABLE", error: LEASE_EXPIRED }, (delivery) =>
    afterExpiry({ ...delivery, nextExpiryMs: nextExpiries.get(delivery.id) ?? Infinity }, retry, leaseMs),
  );
  return expired.length;
}

type Leased = Awaited<ReturnType<typeof selectLeased>>[number];

const IS_LEASED_IN_QUEUE = and(eq(deliveries.subscription, sql.placeholder("key")), sql.raw(IS.leased));

const readExpired = prepared("deliveries.expired-leases", (db) =>
  selectInQueue(db, sql.raw(IS_LEASE_EXPIRED)).limit(MAX_EXPIRED_AT_ONCE),
);
const readRuns = prepared("deliveries.leased-runs", (db) =>
  selectInQueue(
    db,
    sql`${sql.raw(IS.inRun)} and array_position(${sql.placeholder("orderKeys")}::int8[], order_key) > 0`,
  ),
);
const readHandedOver = prepared("deliveries.handed-over", (db) =>
  selectInQueue(db, sql`${sql.raw(IS.handedOver)} and wait_id = ${sql.placeholder("waitId")}`),
);
const readListed = prepared("deliveries.listed-leases", (db) =>
  selectLeased(
    db,
    sql`${deliveries.id} = any(${sql.placeholder("ids")}) and case when ${IS_LEASED_IN_QUEUE} then true end`,
  ),
);

function selectInQueue(db: Orm, condition: SQL) {
  // The key is the first parameter, because its condition comes first.
  const isRecent = sql.raw(skipsOldLeases("$1"));
  return selectLeased(db, and(IS_LEASED_IN_QUEUE, isRecent, condition)!).orderBy(deliveries.dueAt);
}

function selectLeased(db: Orm, condition: SQL) {
  const { leasedAt } = deliveries;
  return db
    .select({
      ...QUEUED_DELIVERY,
      isCancelling: sql<boolean>`${sql.raw(IS.cancelling)}`,
      isInRun: sql<boolean>`${sql.raw(IS.inRun)}`,
      isHandedOver: sql<boolean>`${sql.raw(IS.handedOver)}`,
      suspicion: deliveries.suspicion,
      holder: deliveries.leasedBy,
      leasedAt: sql`${leasedAt}`.mapWith(leasedAt) as SQL<bigint>,
      ageFrom: sql<number>`date_part('epoch', ${deliveries.ageFrom}) * 1000`,
      now: sql<number>`date_part('epoch', statement_timestamp()) * 1000`,
      durationMs: sql<number>`${sql.raw(LEASE_DURATION_MS)}`,
    })
    .from(deliveries)
    .where(condition);
}

async function findCurrent(locked: QueueLock, leases: readonly PullLease[]): Promise<readonly Leased[]> {
  const given = new Set(leases.map(({ id, leasedAt }) => `${id} ${leasedAt}`));
  const current = await readListed(locked.tx, {
    key: locked.subscription.key,
    ids: leases.map(({ id }) => id),
  });
  return current.filter(({ id, leasedAt }) => given.has(`${id} ${leasedAt}`));
}

async function endLeases(
  locked: QueueLock,
  store: EventSource,
  leased: readonly Leased[],
  { outcome, error }: Failure,
  decide: (delivery: Leased) => Pick<DeliveryUpdate, "transition" | "suspicion">,
): Promise<void> {
  const { retry } = locked.subscription;
  const updates = leased.map((delivery) => {
    const attempt = {
      time: delivery.leasedAt,
      durationMs: delivery.durationMs,
      outcome,
      error,
      probe: false,
      ...parseLeaseholder(delivery.holder),
    };
    const { transition, suspicion } = decide(delivery);
    const next = delivery.isCancelling ? { ...CANCELLED, attemptCount: transition.attemptCount } : transition;
    const limit = { maxAgeMs: retry.maxAgeMs, now: delivery.now };
    return { delivery, attempt, suspicion, transition: expireLateRetry(delivery, next, limit) };
  });
  await applyUpdates(locked, await markUserEvents(locked.tx, store, updates));
}
