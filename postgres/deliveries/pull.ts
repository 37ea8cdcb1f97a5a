import {
  afterAttempt,
  type Attempt,
  CANCELLED,
  EXPIRED,
  LEASE_EXPIRED,
  withDelay,
} from "#core/deliveries/delivery.ts";
import { expireLateRetry } from "#core/deliveries/eligibility.ts";

import { and, eq, inArray, isNotNull, lte, type SQL, sql } from "../db/drizzle.ts";
import { fromNow } from "../db/lease.ts";
import { orm } from "../db/orm.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { coalesce } from "./coalescing.ts";
import { type DueDelivery, type EventSource, readDue, RECHECK_MS } from "./due.ts";
import { expireTooOld } from "./expiry.ts";
import { parkBlocked } from "./ordering.ts";
import { markUserEvents } from "./failures.ts";
import { FRONT } from "./position.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { applyUpdates, QUEUED_DELIVERY } from "./transitions.ts";

/** One lease of one delivery. The next lease of the same delivery has another `leasedAt`. */
export interface PullLease {
  readonly id: bigint;
  /** Microseconds since 1970. */
  readonly leasedAt: bigint;
}

export interface Pulled {
  readonly leased: readonly (DueDelivery & PullLease)[];
  /** The time until more may be due, if anything is scheduled. 0 means that the queue was not read to its end. */
  readonly nextDueMs: number | undefined;
}

/** Limits how long one pull holds the queue lock while it parks and coalesces. */
const MAX_ROUNDS = 10;
const MAX_EXPIRED_AT_ONCE = 1_000;

/** Leases up to `maxCount` due deliveries. The subscription must be an active pull subscription. */
export async function pull(
  locked: LockedQueue,
  store: EventSource,
  maxCount: number,
  leaseMs: number,
): Promise<Pulled> {
  const { tx } = locked;
  const { key } = locked.subscription;
  await expireLeases(locked, store);
  for (let round = 1; ; round += 1) {
    const batch = (await readDue(tx, store, [{ key, limit: maxCount, from: FRONT, skip: [] }]))[0]!;
    const { orphans, blockedFrom } = batch;
    await applyUpdates(locked, orphans);
    if (blockedFrom !== undefined) await parkBlocked(tx, [{ key, from: blockedFrom }]);
    const { ready, ended } = await coalesce(locked, store, batch.ready);
    const hasChanged = orphans.length > 0 || blockedFrom !== undefined || ended > 0;
    // Those that are left out may yet be replaced, by a delivery that waits for a cancellation.
    const nextDueMs = hasChanged ? 0 : ready.length < batch.ready.length ? RECHECK_MS : batch.nextDueMs;
    if (hasChanged && round < MAX_ROUNDS) {
      // Otherwise a client that pulls a few at a time might never get past those that keep expiring.
      if (orphans.some(({ transition }) => transition.failureReason === EXPIRED.failureReason))
        await expireTooOld(locked, store);
      continue;
    }
    if (ready.length === 0) return { leased: [], nextDueMs };
    const [row] = await orm(tx)
      .update(deliveries)
      .set({ leasedAt: sql`statement_timestamp()`, dueAt: fromNow(leaseMs) })
      .where(withIds(ready))
      .returning({ leasedAt: deliveries.leasedAt });
    const leasedAt = row!.leasedAt!;
    return { leased: ready.map((delivery) => ({ ...delivery, leasedAt })), nextDueMs };
  }
}

/** How a client ended its leases: with an ack or a nack. */
export interface Acknowledgement extends Pick<Attempt, "error"> {
  readonly outcome: "SUCCEEDED" | "RETRYABLE";
  /** Replaces the schedule's delay. */
  readonly delayMs?: number | undefined;
}

/**
 * Records an attempt for each lease that is still current, and returns those. A lease that has run out counts as current until
 * its expiry is recorded: until then nobody else has the delivery, and the client's word is the better information.
 */
export async function acknowledge(
  locked: LockedQueue,
  store: EventSource,
  leases: readonly PullLease[],
  acknowledgement: Acknowledgement,
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  await endLeases(locked, store, current, acknowledgement);
  return current;
}

/** Makes each lease that is still current end `leaseMs` from now, and returns those. */
export async function extend(
  locked: LockedQueue,
  leases: readonly PullLease[],
  leaseMs: number,
): Promise<readonly PullLease[]> {
  const current = await findCurrent(locked, leases);
  await orm(locked.tx)
    .update(deliveries)
    .set({ dueAt: fromNow(leaseMs) })
    .where(withIds(current));
  return current;
}

/** SQL: a pull lease that has run out. */
export const IS_LEASE_EXPIRED: SQL = and(
  isNotNull(deliveries.leasedAt),
  lte(deliveries.dueAt, sql`statement_timestamp()`),
)!;

/** Records a failed attempt for a batch of expired leases, and returns how many. */
export async function expireLeases(locked: LockedQueue, store: EventSource): Promise<number> {
  const expired = await selectLeased(locked, IS_LEASE_EXPIRED).limit(MAX_EXPIRED_AT_ONCE);
  await endLeases(locked, store, expired, {
    outcome: "RETRYABLE",
    error: LEASE_EXPIRED,
  });
  return expired.length;
}

type Leased = Awaited<ReturnType<typeof selectLeased>>[number];

function selectLeased({ tx, subscription }: LockedQueue, condition: SQL) {
  const { leasedAt, dueAt, ageFrom, createdAt } = deliveries;
  return orm(tx)
    .select({
      ...QUEUED_DELIVERY,
      failureReason: deliveries.failureReason,
      leasedAt: sql`${leasedAt}`.mapWith(leasedAt) as SQL<bigint>,
      ageFrom: sql<number>`date_part('epoch', coalesce(${ageFrom}, ${createdAt})) * 1000`,
      now: sql<number>`date_part('epoch', statement_timestamp()) * 1000`,
      durationMs: sql<number>`date_part('epoch', least(${dueAt}, clock_timestamp()) - ${leasedAt}) * 1000`,
    })
    .from(deliveries)
    .where(and(eq(deliveries.subscription, subscription.key), isNotNull(leasedAt), condition));
}

async function findCurrent(locked: LockedQueue, leases: readonly PullLease[]): Promise<readonly Leased[]> {
  const given = new Set(leases.map(({ id, leasedAt }) => `${id} ${leasedAt}`));
  const current = await selectLeased(locked, withIds(leases));
  return current.filter(({ id, leasedAt }) => given.has(`${id} ${leasedAt}`));
}

async function endLeases(
  locked: LockedQueue,
  store: EventSource,
  leased: readonly Leased[],
  { outcome, error, delayMs }: Acknowledgement,
): Promise<void> {
  const { retry } = locked.subscription;
  const updates = leased.map((delivery) => {
    const attempt = {
      time: delivery.leasedAt,
      durationMs: delivery.durationMs,
      outcome,
      error,
      probe: false,
    };
    const next =
      delivery.failureReason === CANCELLED.failureReason && outcome !== "SUCCEEDED"
        ? { ...CANCELLED, attemptCount: delivery.attemptCount + 1 }
        : withDelay(afterAttempt(delivery, attempt, retry), delayMs);
    const limit = { maxAgeMs: retry.maxAgeMs, now: delivery.now };
    return { delivery, attempt, transition: expireLateRetry(delivery, next, limit) };
  });
  await applyUpdates(locked, await markUserEvents(locked.tx, store, updates));
}

function withIds(rows: readonly { readonly id: bigint }[]): SQL {
  return inArray(
    deliveries.id,
    rows.map(({ id }) => id),
  );
}
