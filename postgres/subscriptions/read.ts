import { and, eq, gt, isNull, type SQL, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type SubscriptionRow } from "../deliveries/queue.ts";
import { deliveries, queues, subscriptions } from "../schema/tables/deliveries.ts";

/** A subscription with what is known of its health. */
export interface SubscriptionView {
  readonly subscription: SubscriptionRow;
  readonly queue: typeof queues.$inferSelect;
  /** The worker whose lease is current. */
  readonly worker: string | null;
  /** Unfinished deliveries, up to {@link MAX_COUNTED_BACKLOG}. */
  readonly backlog: number;
  /** When the oldest of them was created. */
  readonly oldestPending: bigint | null;
}

/** Counting reads one index entry per delivery, so it stops here. */
export const MAX_COUNTED_BACKLOG = 1_000_000;

const BACKLOG = sql<number>`(select count(*)::int4 from (
  select from delivery.delivery where subscription = ${subscriptions.key} and state in ('PENDING', 'RETRYING')
  limit ${MAX_COUNTED_BACKLOG}) as counted)`;

const oldestIn = (state: string): SQL =>
  sql`(select min(created_at) from delivery.delivery where subscription = ${subscriptions.key} and state = ${state})`;

/** Returns the subscription with this id without its health, or undefined if there is none. */
export async function findSubscription(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<SubscriptionRow | undefined> {
  const [row] = await ormRead(db, signal)
    .select()
    .from(subscriptions)
    .where(and(eq(subscriptions.id, id), isNull(subscriptions.deletedAt)));
  return row;
}

/** Returns the subscription with this id, or undefined if there is none. */
export async function getSubscription(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<SubscriptionView | undefined> {
  const [view] = await selectViews(db, eq(subscriptions.id, id), 1, signal);
  return view;
}

/** Lists subscriptions by id, starting after `after`. */
export function listSubscriptions(
  db: Database,
  { after, limit }: { readonly after: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly SubscriptionView[]> {
  return selectViews(db, gt(subscriptions.id, after), limit, signal);
}

function selectViews(
  db: Database,
  condition: SQL,
  limit: number,
  signal: AbortSignal | undefined,
): Promise<readonly SubscriptionView[]> {
  return ormRead(db, signal)
    .select({
      subscription: subscriptions,
      queue: queues,
      worker: sql<string | null>`case when ${queues.leaseUntil} > now() then ${queues.owner} end`,
      backlog: BACKLOG,
      oldestPending: sql`least(${oldestIn("PENDING")}, ${oldestIn("RETRYING")})`.mapWith(
        deliveries.createdAt,
      ),
    })
    .from(subscriptions)
    .innerJoin(queues, eq(queues.id, subscriptions.key))
    .where(and(isNull(subscriptions.deletedAt), condition))
    .orderBy(subscriptions.id)
    .limit(limit);
}
