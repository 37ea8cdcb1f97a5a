import { occurredAt } from "#core/event-time.ts";
import { type Attempt, DELIVERY_STATES, type DeliveryState } from "#core/deliveries/delivery.ts";
import { hasLimits } from "#core/deliveries/pull-limits.ts";
import { selectableStates } from "#core/deliveries/selection.ts";
import { type Circumstances, type Obstacle } from "#core/deliveries/wait.ts";
import { type EventIdentity } from "#core/event-name.ts";
import { type EventLookup } from "#core/store/lookup.ts";
import { type PullLimit, type Sharing } from "#core/subscriptions/sharing.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { and, desc, eq, inArray, isNull, lt, type SQL, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { ITS_SUBSCRIPTION } from "../schema/delivery-lookups.ts";
import { IS } from "../schema/delivery-states.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { attempts, deliveries, purged, subscriptions } from "../schema/tables/deliveries.ts";
import { restores } from "../schema/tables/restores.ts";
import { keptEvents } from "../schema/tables/retention.ts";
import {
  allowedBy,
  type ChildRef,
  EVERY_TENANT,
  IS_PRIVATE,
  isIn,
  isParentOf,
  type Restriction,
  shownBy,
  type SubscriptionSet,
} from "../subscriptions/restriction.ts";
import { eventHash } from "../schema/keys.ts";
import { IS_UNFINISHED, OWN_START, SCHEDULED_UNTIL } from "../subscriptions/backlog.ts";
import { OBSTACLE } from "../subscriptions/obstacle.ts";
import { readReachedLimits } from "../subscriptions/reached-limits.ts";
import { MAX_ATTEMPTS_KEPT } from "./attempt-history.ts";
import { FIRST_AHEAD } from "./ordering.ts";
import { type CallerSelection, isSelected } from "./summary/selection.ts";

/** A delivery, with what is shown of its subscription. */
export type DeliveryView = typeof deliveries.$inferSelect &
  Circumstances & {
    readonly subscriptionId: string;
    readonly subscriptionUid: string;
    readonly isPull: boolean;
    /** Null for other destinations. It may be a credential, so it is only for finding in responses. */
    readonly webhookUrl: string | null;
    readonly expectsFollowUp: boolean;
    /** Null unless it is scheduled. */
    readonly scheduledUntil: bigint | null;
  };

/** Which deliveries to list. */
export interface DeliveryQuery extends SubscriptionSet {
  /** The key of a subscription. Default: all in the set, including deleted ones if `event` is given. */
  readonly subscription?: number | undefined;
  readonly state?: DeliveryState | undefined;
  /** Only overdue deliveries. */
  readonly isOverdue?: boolean;
  readonly event?: EventIdentity | undefined;
  readonly webhookId?: string | undefined;
  /** Only tenants' deliveries have a type. */
  readonly eventType?: string | undefined;
  readonly selection?: CallerSelection | undefined;
  /** The range of creation times. `until` is exclusive. */
  readonly since?: bigint | undefined;
  readonly until?: bigint | undefined;
  /** The last delivery of the previous page. */
  readonly before?: Pick<DeliveryView, "createdAt" | "id"> | undefined;
  readonly limit: number;
}

// As webhookId in lib/destinations/webhook-id.ts. An index of this value would slow down every delivery, for a rare search.
const WEBHOOK_ID = sql.raw(`'msg_' || encode(substr(sha256(
  convert_to(uid::text, 'UTF8') || '\\x00'::bytea || convert_to(source, 'UTF8') || '\\x00'::bytea || convert_to(event_id, 'UTF8')
  || '\\x00'::bytea || convert_to(${microsSql("occurred_at")}::text, 'UTF8')), 1, 16), 'hex')`);

/** Lists deliveries, newest first. */
export async function listDeliveries(
  db: Database,
  store: EventLookup,
  query: DeliveryQuery,
  signal?: AbortSignal,
): Promise<readonly DeliveryView[]> {
  const { owner, restriction, subscription, before, limit } = query;
  const { state, isOverdue, event, webhookId, eventType, selection, since, until } = query;
  if (selection && state && !selectableStates(selection).includes(state)) return [];
  const { createdAt } = deliveries;
  const isListed = and(
    shownBy(restriction),
    isOverdue ? sql.raw(IS.overdue) : undefined,
    eventType === undefined ? undefined : eq(deliveries.eventType, eventType),
    since === undefined ? undefined : sql`${createdAt} >= ${sql.param(since, createdAt)}`,
    until === undefined ? undefined : lt(createdAt, until),
    selection && isSelected(selection),
    before &&
      sql`(${createdAt}, ${deliveries.id}) < (${sql.param(before.createdAt, createdAt)}, ${before.id})`,
  );
  const hasWebhookId = webhookId === undefined ? undefined : sql`${WEBHOOK_ID} = ${webhookId}`;
  const ofSubscription = and(
    isIn(query),
    subscription === undefined ? undefined : eq(subscriptions.key, subscription),
  );
  if (event !== undefined) {
    // Deliveries are indexed by their event's time first, and the query has only its source and id. So the times are looked up.
    const found = await store.get(
      event,
      await readVisibility(ormRead(db, signal), restriction.tenant),
      signal,
    );
    const kept = await ormRead(db, signal)
      .select({ time: keptEvents.occurredAt })
      .from(keptEvents)
      .where(eq(keptEvents.eventHash, eventHash(event)))
      .limit(100);
    const stored = found === undefined ? [] : [occurredAt(found.event), ...found.otherTimes];
    const times = [...stored, ...kept.map(({ time }) => time)];
    if (times.length === 0) return [];
    const shownState = sql`case when ${subscriptions.deletedAt} is not null and ${deliveries.finishedAt} is null
      then 'CANCELLED' else ${deliveries.state} end`;
    const condition = and(
      inArray(deliveries.occurredAt, times),
      eq(deliveries.eventHash, eventHash(event)),
      ofSubscription,
      state && eq(shownState, state),
      isListed,
      hasWebhookId,
    );
    return selectViews(db, condition!, limit, signal);
  }
  if (isOverdue) {
    // By the index of the backlog, which unlike that of states leaves out the deliveries that still wait for their deadline.
    const isInBacklog = sql.raw(`${IS_UNFINISHED} and ${OWN_START} <= now()`);
    const isWanted = and(state && eq(deliveries.state, state), isListed, hasWebhookId);
    const ids = sql`
      select found.id from ${subscriptions}, lateral (
        select id, created_at from ${deliveries} where ${and(sql`subscription = key`, isInBacklog, isWanted)}
        order by ${sql.raw(OWN_START)} offset 0
      ) as found
      where ${and(sql.raw(EXPECTS_FOLLOW_UPS), isNull(subscriptions.deletedAt), ofSubscription)}
      order by found.created_at desc, found.id desc limit ${limit}`;
    return selectViews(db, sql`${deliveries.id} = any(array(${ids}))`, limit, signal);
  }
  if (
    owner === EVERY_TENANT &&
    [subscription, state, webhookId, eventType, selection, since, until].every((each) => each === undefined)
  ) {
    // Sorts by id, which is close enough to the order of creation. Sorting by `created_at` takes a lookup in every subscription.
    const condition = and(
      ofSubscription,
      shownBy(restriction),
      isNull(subscriptions.deletedAt),
      before && lt(deliveries.id, before.id),
    );
    return selectViews(db, condition!, limit, signal, [desc(deliveries.id)]);
  }
  // The index orders the deliveries of one subscription and state, so the page is merged from the newest of each.
  const inEachState = (states: readonly DeliveryState[]): SQL => sql`
    select newest.id from ${subscriptions}, unnest(${sql.param(state ? [state] : states)}::text[]) as wanted, lateral (
      select id, created_at from ${deliveries} where ${and(sql`subscription = key and state = wanted`, isListed, hasWebhookId)}
      order by created_at desc, id desc limit ${webhookId === undefined ? limit : 1}
    ) as newest
    where ${and(isNull(subscriptions.deletedAt), ofSubscription)}`;
  // At most one delivery has a webhook-id, so the search ends there. It tries the states with few deliveries first.
  const ids =
    webhookId === undefined
      ? sql`${inEachState(selection ? selectableStates(selection) : DELIVERY_STATES)} order by newest.created_at desc, newest.id desc limit ${limit}`
      : sql`${inEachState(["FAILED", "RETRYING", "CANCELLED", "DELIVERED", "COALESCED", "PENDING"])} limit 1`;
  return selectViews(db, sql`${deliveries.id} = any(array(${ids}))`, limit, signal);
}

/** The times before which a subscription's deliveries can be incomplete. */
export interface Coverage {
  /** All that were created from then on are still kept. 0 if none was removed. */
  readonly keptSince: bigint;
  /** The subscription has existed with its current filter since then. */
  readonly filterSince: bigint;
  /** When the latest hold after a restore began. */
  readonly restoredAt: bigint | null;
}

/** Call it after listing the deliveries, so that a removal in between is seen. */
export async function readCoverage(db: Database, key: number, signal: AbortSignal): Promise<Coverage> {
  const [row] = await ormRead(db, signal)
    .select({
      purgedAt: purged.newestCreatedAt,
      createdAt: subscriptions.createdAt,
      changedAt: subscriptions.filterChangedAt,
      restoredAt: restores.heldAt,
    })
    .from(subscriptions)
    .leftJoin(purged, eq(purged.subscription, subscriptions.key))
    .leftJoin(restores, sql`true`)
    .where(eq(subscriptions.key, key))
    .orderBy(desc(restores.id))
    .limit(1);
  // The subscription of a deleted tenant can be gone by now.
  const { purgedAt = null, createdAt = 0n, changedAt, restoredAt = null } = row ?? {};
  return {
    keptSince: purgedAt === null ? 0n : purgedAt + 1n,
    filterSince: changedAt ?? createdAt,
    restoredAt,
  };
}

/** Returns one delivery, even if its subscription was deleted. */
export async function getDelivery(
  db: Database,
  ref: ChildRef,
  signal?: AbortSignal,
): Promise<DeliveryView | undefined> {
  const [view] = await selectViews(
    db,
    and(eq(deliveries.id, ref.id), isParentOf(ref), shownBy(ref.restriction))!,
    1,
    signal,
  );
  return view;
}

/** Returns those of these deliveries that still exist. The caller must have found their ids under its restriction. */
export async function getDeliveries(
  db: Database,
  ids: readonly bigint[],
  signal: AbortSignal,
): Promise<readonly DeliveryView[]> {
  return ids.length === 0 ? [] : selectViews(db, inArray(deliveries.id, ids), ids.length, signal);
}

/** Returns the delivery of an event to the subscription with this key. `time` is the event time. */
export async function findDeliveryOf(
  db: Database,
  subscription: number,
  event: EventIdentity & { readonly time: bigint },
  restriction: Restriction,
  signal: AbortSignal,
): Promise<DeliveryView | undefined> {
  const condition = and(
    eq(deliveries.occurredAt, event.time),
    eq(deliveries.eventHash, eventHash(event)),
    eq(subscriptions.key, subscription),
    allowedBy(restriction),
    shownBy(restriction),
  );
  return (await selectViews(db, condition!, 1, signal))[0];
}

/** Returns the latest attempts of each delivery, oldest first. A delivery without attempts has no entry. A tenant gets no principals. */
export async function readAttempts(
  db: Database,
  ids: readonly bigint[],
  { tenant }: Restriction,
  { limit = MAX_ATTEMPTS_KEPT, signal }: { readonly limit?: number; readonly signal?: AbortSignal } = {},
): Promise<ReadonlyMap<bigint, readonly Attempt[]>> {
  const reader = ormRead(db, signal);
  const latest = reader
    .select()
    .from(attempts)
    .where(eq(attempts.delivery, deliveries.id))
    .orderBy(desc(attempts.time))
    .limit(limit)
    .as("latest");
  const rows = await reader
    .select({ attempt: latest._.selectedFields })
    .from(deliveries)
    .crossJoinLateral(latest)
    .where(inArray(deliveries.id, [...ids]))
    .orderBy(latest.time);
  const found = rows.map(({ attempt }) => ({
    ...attempt,
    httpStatus: attempt.httpStatus ?? undefined,
    responsePreview: attempt.responsePreview ?? undefined,
    location: attempt.location ?? undefined,
    error: attempt.error ?? undefined,
    consumer: attempt.consumer ?? undefined,
    consumerVersion: attempt.consumerVersion ?? undefined,
    principal: tenant === undefined ? (attempt.principal ?? undefined) : undefined,
  }));
  return Map.groupBy(found, ({ delivery }) => delivery);
}

async function selectViews(
  db: Database,
  condition: SQL,
  limit: number,
  signal: AbortSignal | undefined,
  order: readonly SQL[] = [desc(deliveries.createdAt), desc(deliveries.id)],
): Promise<readonly DeliveryView[]> {
  const rows = await ormRead(db, signal)
    .select(VIEW_FIELDS)
    .from(deliveries)
    .innerJoin(subscriptions, sql.raw(ITS_SUBSCRIPTION))
    .where(condition)
    .orderBy(...order)
    .limit(limit);
  return toViews(db, rows, signal);
}

/** What to select for {@link toViews}, from deliveries joined with their subscriptions. */
export const VIEW_FIELDS = {
  delivery: deliveries,
  names: {
    subscriptionId: subscriptions.id,
    subscriptionUid: subscriptions.uid,
    isPull: sql<boolean>`${subscriptions.destination} ->> 'kind' = 'pull'`,
    webhookUrl: sql<
      string | null
    >`case when ${subscriptions.destination} ->> 'kind' = 'webhook' then ${subscriptions.destination} ->> 'url' end`,
    expectsFollowUp: sql<boolean>`${sql.raw(EXPECTS_FOLLOW_UPS)}`,
  },
  circumstances: {
    readAt: sql`statement_timestamp()`.mapWith(deliveries.createdAt),
    obstacle: sql<Obstacle | null>`${sql.raw(OBSTACLE)}`,
    blockedBy: sql.raw(FIRST_AHEAD).mapWith(deliveries.id),
    isPrivate: sql<boolean>`${sql.raw(IS_PRIVATE)}`,
    isSubscriptionDeleted: sql<boolean>`${subscriptions.deletedAt} is not null`,
    sharing: sql<Sharing>`case when ${subscriptions.destination} ->> 'kind' = 'pull' then ${subscriptions.destination} else '{}' end`,
  },
  scheduledUntil: sql.raw(SCHEDULED_UNTIL).mapWith(deliveries.notBefore),
  deletedAt: subscriptions.deletedAt,
};

interface ViewRow extends Pick<DeliveryView, "scheduledUntil"> {
  readonly delivery: typeof deliveries.$inferSelect;
  readonly names: Pick<
    DeliveryView,
    "subscriptionId" | "subscriptionUid" | "isPull" | "webhookUrl" | "expectsFollowUp"
  >;
  readonly circumstances: Omit<Circumstances, "reachedLimit">;
  readonly deletedAt: bigint | null;
}

/** Completes rows of {@link VIEW_FIELDS}. Limits are read separately, so that leases are counted once for a subscription. */
export async function toViews(
  db: Database,
  rows: readonly ViewRow[],
  signal: AbortSignal | undefined,
): Promise<DeliveryView[]> {
  const limited = rows
    .filter(({ delivery, circumstances }) => delivery.dueAt !== null && hasLimits(circumstances.sharing))
    .map(({ delivery }) => delivery.subscription);
  const reachedLimitOf = await readReachedLimits(db, limited, signal);
  return rows.map((row) => toView(row, reachedLimitOf(row.delivery)));
}

/** Workers cancel a deleted subscription's deliveries in batches. Until then they are shown as they will be. */
function toView(
  { delivery, names, circumstances, scheduledUntil, deletedAt }: ViewRow,
  reachedLimit: PullLimit | null,
): DeliveryView {
  const view = { ...delivery, ...names, ...circumstances, reachedLimit, scheduledUntil };
  if (deletedAt === null || delivery.finishedAt !== null) return view;
  return {
    ...view,
    state: "CANCELLED",
    failureReason: "SUBSCRIPTION_DELETED",
    finishedAt: deletedAt,
    dueAt: null,
    leasedAt: null,
    scheduledUntil: null,
  };
}
