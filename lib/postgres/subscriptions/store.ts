import { ownerOf } from "#core/subscriptions/name.ts";
import { isExpectation, isPush, isSameUrl, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";

import { and, count, eq, isNull, type PgUpdateSetSource, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { type LockedQueue, lockNamedQueue, type SubscriptionRow, retryAllNow } from "./queue.ts";
import { affectsRecipients, changeRecipients } from "./recipients.ts";
import { watchForSilence } from "./silence.ts";
import { announceSubscriptionChange } from "./wakeups.ts";
import { queues, subscriptions } from "../schema/tables/deliveries.ts";
import { forgetOpenedCircuit } from "./failures.ts";
import { type CatchUp, type SubscriptionView, withoutDeliveries } from "./read.ts";
import { isIn, isNamed, type SubscriptionRef } from "./restriction.ts";

/** Every storing transaction may create a delivery for each of the operator's subscriptions, so their number has a limit. */
export const MAX_SUBSCRIPTIONS = 5_000;

/** The parts of a subscription that a user can write. */
export interface SubscriptionValues extends SubscriptionSpec {
  readonly secrets: Uint8Array | null;
}

/**
 * Creates a subscription. Every event stored after this resolves is fanned out to it.
 *
 * @param disabledReason creates it disabled, unless it is empty.
 * @param startCatchUp runs in the same transaction.
 * @returns "exists" if the id is in use, and "limit" if its owner has `limit` subscriptions already.
 */
export async function createSubscription(
  db: Database,
  ref: SubscriptionRef,
  values: SubscriptionValues,
  limit: number,
  disabledReason: string = "",
  startCatchUp?: (locked: LockedQueue) => Promise<CatchUp>,
): Promise<SubscriptionView | "exists" | "limit"> {
  const { id, restriction } = ref;
  const owner = ownerOf(id);
  if (restriction.tenant !== undefined && restriction.tenant !== owner)
    throw new Error("A tenant can create only its own subscriptions.");
  const result = await transaction(db, async (tx) => {
    await changeRecipients(tx, owner ?? null);
    if ((await findKey(tx, ref)) !== undefined) return "exists";
    const [live] = await orm(tx)
      .select({ count: count() })
      .from(subscriptions)
      .where(and(isIn({ owner, restriction }), isNull(subscriptions.deletedAt)));
    if (live!.count >= limit) return "limit";
    // Not now(): the transaction may have waited for the lock, and events stored meanwhile were not fanned out to it.
    const now = sql`statement_timestamp()`;
    const disabled = disabledReason !== "" && { state: "DISABLED" as const, disabledReason, disabledAt: now };
    const createdByOperator = owner !== undefined && restriction.tenant === undefined;
    const [row] = await orm(tx)
      .insert(subscriptions)
      .values({ ...values, ...disabled, id, createdByOperator, createdAt: now, updatedAt: now })
      .returning();
    const [queue] = await orm(tx).insert(queues).values({ id: row!.key }).returning();
    watchForSilence(tx, undefined, row!);
    const catchUp = await startCatchUp?.({ tx, subscription: row!, queue: queue! });
    return withoutDeliveries(row!, queue!, catchUp ?? null);
  });
  announceSubscriptionChange(db);
  return result;
}

/** Takes the queue lock of a subscription. Returns undefined if there is none. */
export async function lockSubscription(tx: Tx, ref: SubscriptionRef): Promise<LockedQueue | undefined> {
  const locked = await lockNamedQueue(tx, ref);
  return locked?.subscription.deletedAt === null ? locked : undefined;
}

/** Runs `change` on a locked subscription, commits and tells the workers. Returns undefined if there is none. */
export async function changeSubscription<T>(
  db: Database,
  ref: SubscriptionRef,
  change: (locked: LockedQueue) => Promise<T>,
): Promise<T | undefined> {
  const result = await transaction(db, async (tx) => {
    const locked = await lockSubscription(tx, ref);
    return locked && change(locked);
  });
  announceSubscriptionChange(db);
  return result;
}

/** Writes new values. `ordered`, `coalesce` and the kind of destination must stay, because deliveries depend on them. */
export async function updateSubscription(
  locked: LockedQueue,
  values: Partial<SubscriptionValues>,
): Promise<SubscriptionRow> {
  const { destination } = locked.subscription;
  const next = values.destination ?? destination;
  if (
    isPush(destination) &&
    isPush(next) &&
    (!isSameUrl(destination, next) || destination.missingCredentials !== undefined)
  )
    await resetHealth(locked);
  if (affectsRecipients(locked.subscription, { ...locked.subscription, ...values }))
    await changeRecipients(locked.tx, locked.subscription.tenant);
  // Drizzle would silently ignore a field without a column.
  return write(locked, values satisfies Partial<Pick<SubscriptionRow, keyof SubscriptionValues>>);
}

/** Pauses an active subscription. A disabled one stays disabled, with its reason. */
export async function pauseSubscription(locked: LockedQueue): Promise<SubscriptionRow> {
  return locked.subscription.state === "ACTIVE" ? write(locked, { state: "PAUSED" }) : locked.subscription;
}

/** Makes a subscription active, closes its circuit and makes its retries due. */
export async function resumeSubscription(locked: LockedQueue): Promise<SubscriptionRow> {
  const { key, state } = locked.subscription;
  if (state !== "ACTIVE")
    await orm(locked.tx)
      .update(queues)
      .set({ resumedAt: sql`now()` })
      .where(eq(queues.id, key));
  await resetHealth(locked);
  return write(locked, { state: "ACTIVE", disabledReason: null, disabledAt: null });
}

/** Disables a subscription until it is resumed. */
export async function disableSubscription(locked: LockedQueue, reason: string): Promise<void> {
  await write(locked, { state: "DISABLED", disabledReason: reason, disabledAt: sql`now()` });
}

/**
 * Deletes a subscription and erases its secrets. Its unfinished deliveries count as cancelled from now on; workers write
 * that to their rows in batches.
 */
export async function deleteSubscription(locked: LockedQueue): Promise<SubscriptionRow> {
  await changeRecipients(locked.tx, locked.subscription.tenant);
  return write(locked, { deletedAt: sql`now()`, secrets: null });
}

/** The ids of the operator's subscriptions that have a destination and no filter, in order. */
export async function listUnfiltered(db: Database): Promise<readonly string[]> {
  const { id, filter, tenant, deletedAt, destination } = subscriptions;
  const rows = await orm(db.pool)
    .select({ id, destination })
    .from(subscriptions)
    .where(and(isNull(tenant), isNull(deletedAt), sql`${filter} ~ '^[[:space:]]*$'`))
    .orderBy(id);
  return rows.filter((row) => !isExpectation(row.destination)).map((row) => row.id);
}

async function findKey(tx: Tx, ref: SubscriptionRef): Promise<number | undefined> {
  const [row] = await orm(tx).select({ key: subscriptions.key }).from(subscriptions).where(isNamed(ref));
  return row?.key;
}

/** Forgets what the endpoint has answered so far, including the waits that it caused. */
async function resetHealth(locked: LockedQueue): Promise<void> {
  await orm(locked.tx)
    .update(queues)
    .set({ circuit: null, lane: "FAST" })
    .where(eq(queues.id, locked.queue.id));
  await forgetOpenedCircuit(locked);
  await retryAllNow(locked);
}

async function write(
  { tx, subscription }: LockedQueue,
  values: PgUpdateSetSource<typeof subscriptions>,
): Promise<SubscriptionRow> {
  const [row] = await orm(tx)
    .update(subscriptions)
    .set({ ...values, revision: subscription.revision + 1, updatedAt: sql`now()` })
    .where(eq(subscriptions.key, subscription.key))
    .returning();
  watchForSilence(tx, subscription, row!);
  return row!;
}
