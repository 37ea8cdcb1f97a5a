import { type ConditionCode } from "#core/subscriptions/condition.ts";
import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { and, count, eq, gt, isNull, type SQL, sql } from "../db/drizzle.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { conditionOf, isFailed, lastFailure, needsAttention } from "./condition.ts";
import { LIVE_CONSUMERS, type LiveConsumer, VANISHED_AT } from "./consumers.ts";
import { MAY_BE_LATE } from "./late-deliveries.ts";
import { LATE_CODE, type Lateness, selectLateness } from "./lateness.ts";
import { MISSING_KEY, type MissingKey } from "./missing-keys.ts";
import { type Overdue, selectOverdue } from "./overdue.ts";
import { type SubscriptionRow } from "./queue.ts";
import { FINISHED_PER_SECOND } from "./rates.ts";
import { IS_SILENT, LAST_MATCH_AT, OUTAGE_IN_SILENCE, WATCHED_SINCE } from "./silence.ts";
import { IS_EXPECTATION } from "../schema/destination.ts";
import { deliveries, failureSummaries, queues, subscriptions } from "../schema/tables/deliveries.ts";
import { BACKLOG_SINCE, countUnfinished, type UnfinishedCounts } from "./backlog.ts";
import {
  EVERY_TENANT,
  isIn,
  isNamed,
  type Restriction,
  type SubscriptionRef,
  type SubscriptionSet,
} from "./restriction.ts";
import { selectWithdrawn, type Withdrawn } from "./withdrawn.ts";

/** A subscription with what is known of its health. */
export interface SubscriptionView extends UnfinishedCounts {
  readonly subscription: SubscriptionRow;
  readonly queue: typeof queues.$inferSelect;
  readonly failures: typeof failureSummaries.$inferSelect | null;
  readonly condition: ConditionCode;
  /** The worker whose lease is current. */
  readonly worker: string | null;
  /** Set if a live worker cannot sign it. Tenants are not told. */
  readonly missingKey: MissingKey | null;
  /** Counting deliveries stopped at this number. */
  readonly countLimit: number;
  /** When the oldest delivery in the backlog joined it. */
  readonly oldestPending: bigint | null;
  /** Failed deliveries. */
  readonly failed: number;
  /** When the latest of them failed. */
  readonly lastFailure: bigint | null;
  /** Only for a tenant. The operator sees these deliveries. */
  readonly withdrawn: Withdrawn | null;
  readonly catchUp: CatchUp | null;
  readonly consumers: readonly LiveConsumer[];
  /** When a consumer that has vanished was last seen. */
  readonly vanishedAt: bigint | null;
  /** Set even if another condition is more pressing. */
  readonly lateness: Lateness | null;
  readonly overdue: Overdue | null;
  /** Also true if another condition is more pressing. */
  readonly isSilent: boolean;
  /** With `expectEveryMs`, when the last matching event was accepted, and since when Weir has been watching. */
  readonly lastMatchAt: bigint | null;
  readonly watchedSince: bigint | null;
  /** Weir's own outage, if it can explain a silence. The times are microseconds since 1970, in decimal. */
  readonly outage: readonly [start: string, end: string] | null;
  /** How fast deliveries have finished in the last minute. It is measured only if some are late. */
  readonly finishedPerSecond: number | null;
}

/** How far a subscription has caught up from its start time. The numbers are in decimal. */
export interface CatchUp {
  /** The id of its recovery. */
  readonly recovery: string;
  /** The event time that reading has reached, in microseconds since 1970. Null once everything is read. */
  readonly readTime: string | null;
  readonly queued: string;
}

// SQL: the CatchUp of the row `subscription`. Until a recovery is `planned`, its cursor begins with the event
// time that it has reached.
const CATCH_UP = `(
  select json_build_object('recovery', id::text, 'queued', created::text,
    'readTime', case when not planned then coalesce(cursor ->> 0, ${microsSql("since")}::text) end)
  from delivery.recovery where recovery.subscription = subscription.key and recovery.state = 'RUNNING' and is_catch_up)`;

/** Which subscriptions to list. See ListSubscriptionsRequest. */
export interface SubscriptionQuery extends SubscriptionSet {
  readonly text: string;
  /** Whether `text` is also looked for after the origin of a webhook's URL. Default: no. */
  readonly searchesWholeUrls?: boolean;
  readonly state: SubscriptionState | undefined;
  readonly isFailing: boolean;
  readonly includesExpectations?: boolean;
}

/** Counting reads one index entry per delivery, so it stops here. The subscriptions of a page share this limit. */
export const MAX_COUNTED_DELIVERIES = 1_000_000;
/** A lower limit, so that a tenant's request puts less load on the database. */
const MAX_COUNTED_FOR_TENANT = 100_000;
/** A lower limit for Weir's status, because that is polled. */
const MAX_COUNTED_FOR_STATUS = 50_000;
/** Counting a late delivery reads its row, which costs about as much as this many index entries. */
const LATE_COUNT_COST = 50;

const OPERATOR: Restriction = { tenant: undefined };
const ITS_QUEUE = eq(queues.id, subscriptions.key);
const ITS_FAILURES = eq(failureSummaries.subscription, subscriptions.key);

/** The view of a subscription that was just created. */
export function withoutDeliveries(
  subscription: SubscriptionRow,
  queue: SubscriptionView["queue"],
  catchUp: CatchUp | null,
): SubscriptionView {
  const counts = {
    countLimit: MAX_COUNTED_DELIVERIES,
    backlog: 0,
    isBacklogCapped: false,
    scheduled: 0,
    isScheduledCapped: false,
    oldestPending: null,
    failed: 0,
    lastFailure: null,
    withdrawn: null,
  };
  const condition =
    subscription.state !== "ACTIVE" ? subscription.state : catchUp ? "CATCHING_UP" : "HEALTHY";
  return {
    subscription,
    queue,
    condition,
    catchUp,
    consumers: [],
    vanishedAt: null,
    lateness: null,
    overdue: null,
    isSilent: false,
    lastMatchAt: null,
    watchedSince: null,
    outage: null,
    finishedPerSecond: null,
    failures: null,
    worker: null,
    missingKey: null,
    ...counts,
  };
}

/** Returns a subscription without its health, or undefined if there is none. */
export async function findSubscription(
  db: Database,
  ref: SubscriptionRef,
  signal?: AbortSignal,
): Promise<SubscriptionRow | undefined> {
  const [row] = await ormRead(db, signal).select().from(subscriptions).where(isNamed(ref));
  return row;
}

/** Returns a subscription, or undefined if there is none. */
export async function getSubscription(
  db: Database,
  ref: SubscriptionRef,
  signal?: AbortSignal,
): Promise<SubscriptionView | undefined> {
  const [view] = await selectViews(db, isNamed(ref), ref.restriction, 1, signal);
  return view;
}

/** Lists subscriptions by id, starting after `after`. */
export async function listSubscriptions(
  db: Database,
  { after, limit, ...query }: SubscriptionQuery & { readonly after: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly SubscriptionView[]> {
  const page = await ormRead(db, signal)
    .select({ key: subscriptions.key })
    .from(subscriptions)
    .leftJoin(queues, ITS_QUEUE)
    .leftJoin(failureSummaries, ITS_FAILURES)
    .where(and(matching(query), gt(subscriptions.id, after)))
    // With one owner, sorting by tenant first does not change the order, and lets PostgreSQL use the index on tenant and id.
    .orderBy(...(query.owner === EVERY_TENANT ? [] : [subscriptions.tenant]), subscriptions.id)
    .limit(limit);
  return selectViews(db, isOneOf(page), query.restriction, page.length, signal);
}

/** A subscription's condition, without the figures behind it. */
export interface ConditionRow extends Pick<SubscriptionRow, "key" | "id" | "state"> {
  readonly condition: ConditionCode;
}

/** Lists the conditions of all the operator's subscriptions, by id. */
export async function listConditions(db: Database, signal: AbortSignal): Promise<readonly ConditionRow[]> {
  const isOwn = isNull(subscriptions.tenant);
  const judge = (lateCode: string) =>
    ormRead(db, signal)
      .select({
        key: subscriptions.key,
        id: subscriptions.id,
        state: subscriptions.state,
        condition: conditionOf(isOwn, OPERATOR, sql`judged.lateness`),
        mayBeLate: sql<boolean>`${sql.raw(MAY_BE_LATE)}`,
      })
      .from(subscriptions)
      .leftJoin(queues, ITS_QUEUE)
      .leftJoin(failureSummaries, ITS_FAILURES)
      .crossJoinLateral(asLateness(lateCode))
      .where(and(isOwn, isNull(subscriptions.deletedAt)))
      .orderBy(subscriptions.tenant, subscriptions.id);
  // Planning the search for late deliveries takes longer than all the rest, and usually none is old enough.
  const rows = await judge("null");
  return rows.some(({ mayBeLate }) => mayBeLate) ? judge(LATE_CODE) : rows;
}

/** A table whose column `judged.lateness` is computed once, however often a statement uses it. */
function asLateness(expression: string): SQL {
  return sql.raw(`(select ${expression} as lateness offset 0) as judged`);
}

/** Returns these subscriptions as the operator sees them, with a low limit on counting. `scheduled` only says whether there are any. */
export function readForStatus(
  db: Database,
  rows: readonly ConditionRow[],
  signal: AbortSignal,
): Promise<readonly SubscriptionView[]> {
  return selectViews(db, isOneOf(rows), OPERATOR, rows.length, signal, {
    maxCounted: MAX_COUNTED_FOR_STATUS,
    countsScheduled: false,
  });
}

/** Counts the subscriptions that {@link listSubscriptions} returns on all its pages. */
export async function countSubscriptions(
  db: Database,
  query: SubscriptionQuery,
  signal?: AbortSignal,
): Promise<number> {
  const [row] = await ormRead(db, signal)
    .select({ count: count() })
    .from(subscriptions)
    .leftJoin(queues, ITS_QUEUE)
    .leftJoin(failureSummaries, ITS_FAILURES)
    .where(matching(query));
  return row!.count;
}

/** How many of a tenant's subscriptions need attention, and how many are paused. */
export interface TenantHealth {
  readonly failingSubscriptionCount: number;
  readonly pausedSubscriptionCount: number;
}

/** Returns the health of those of these tenants that have a subscription, as the operator sees it. It reads no other's rows. */
export async function readTenantHealth(
  db: Database,
  tenants: readonly string[],
  signal?: AbortSignal,
): Promise<ReadonlyMap<string, TenantHealth>> {
  const isTheirs = sql`${subscriptions.tenant} = any(${sql.param(tenants)}::text[])`;
  const countIf = (condition: SQL) => sql<number>`(count(*) filter (where ${condition}))::int4`;
  const rows = await ormRead(db, signal)
    .select({
      tenant: subscriptions.tenant,
      failingSubscriptionCount: countIf(needsAttention(isTheirs, OPERATOR)),
      pausedSubscriptionCount: countIf(eq(subscriptions.state, "PAUSED")),
    })
    .from(subscriptions)
    .leftJoin(queues, ITS_QUEUE)
    .leftJoin(failureSummaries, ITS_FAILURES)
    .where(and(isTheirs, isNull(subscriptions.deletedAt)))
    .groupBy(subscriptions.tenant);
  return new Map(rows.map(({ tenant, ...health }) => [tenant!, health]));
}

function matching({
  text,
  searchesWholeUrls,
  state,
  isFailing,
  includesExpectations,
  ...set
}: SubscriptionQuery): SQL | undefined {
  const pattern = `%${text.replaceAll(/[\\%_]/g, "\\$&")}%`;
  const { description, destination } = subscriptions;
  const id = set.owner === EVERY_TENANT ? subscriptions.id : sql`split_part(${subscriptions.id}, '/', -1)`;
  const wholeUrl = sql`${destination} ->> 'url'`;
  const url = searchesWholeUrls
    ? wholeUrl
    : sql`case when ${destination} ->> 'kind' = 'sqs' then ${wholeUrl} else substring(${wholeUrl} from '^[^/]*//[^/?#]*') end`;
  return and(
    isIn(set),
    isNull(subscriptions.deletedAt),
    includesExpectations ? undefined : sql.raw(`not ${IS_EXPECTATION}`),
    state && eq(subscriptions.state, state),
    isFailing ? needsAttention(isIn(set), set.restriction) : undefined,
    text === ""
      ? undefined
      : sql`(${id} ilike ${pattern} or ${description} ilike ${pattern} or ${url} ilike ${pattern})`,
  );
}

function isOneOf(rows: readonly { readonly key: number }[]): SQL {
  return sql`${subscriptions.key} = any(${sql.param(rows.map(({ key }) => key))}::int4[])`;
}

/** @param size how many subscriptions are selected. */
async function selectViews(
  db: Database,
  selection: SQL,
  restriction: Restriction,
  size: number,
  signal: AbortSignal | undefined,
  {
    maxCounted = restriction.tenant === undefined ? MAX_COUNTED_DELIVERIES : MAX_COUNTED_FOR_TENANT,
    countsScheduled = true,
  }: { maxCounted?: number; countsScheduled?: boolean } = {},
): Promise<readonly SubscriptionView[]> {
  if (size === 0) return [];
  const countLimit = Math.floor(maxCounted / size);
  const lateLimit = Math.max(100, Math.floor(countLimit / LATE_COUNT_COST));
  const failed = sql<number>`(select count(*)::int4 from (
    select from delivery.delivery where subscription = ${subscriptions.key} and ${isFailed(restriction)}
    order by finished_at limit ${countLimit}) as counted)`;
  const rows = await ormRead(db, signal)
    .select({
      subscription: subscriptions,
      queue: queues,
      failures: failureSummaries,
      condition: conditionOf(selection, restriction, sql`judged.lateness ->> 'code'`),
      worker: sql<string | null>`case when ${queues.leaseUntil} > now() then ${queues.owner} end`,
      missingKey: sql<MissingKey | null>`${sql.raw(restriction.tenant === undefined ? MISSING_KEY : "null")}`,
      unfinished: sql<UnfinishedCounts>`${sql.raw(countUnfinished(countLimit, countsScheduled ? countLimit : 1))}`,
      catchUp: sql<CatchUp | null>`${sql.raw(CATCH_UP)}`,
      consumers: sql<LiveConsumer[]>`${sql.raw(LIVE_CONSUMERS)}`,
      vanishedAt: sql.raw(VANISHED_AT).mapWith(deliveries.createdAt),
      lateness: sql<Lateness | null>`judged.lateness`,
      overdue: sql<Overdue | null>`${sql.raw(selectOverdue(lateLimit))}`,
      isSilent: sql<boolean>`${sql.raw(IS_SILENT)}`,
      lastMatchAt: sql.raw(LAST_MATCH_AT).mapWith(deliveries.createdAt),
      outage: sql<SubscriptionView["outage"]>`${sql.raw(OUTAGE_IN_SILENCE)}`,
      watchedSince: sql.raw(WATCHED_SINCE).mapWith(deliveries.createdAt),
      finishedPerSecond: sql<
        number | null
      >`case when judged.lateness is not null then ${sql.raw(FINISHED_PER_SECOND)} end`,
      oldestPending: sql.raw(BACKLOG_SINCE).mapWith(deliveries.createdAt),
      failed,
      withdrawn: sql<Withdrawn | null>`${sql.raw(restriction.tenant === undefined ? "null" : selectWithdrawn(lateLimit))}`,
      lastFailure: lastFailure(restriction).mapWith(deliveries.createdAt),
    })
    .from(subscriptions)
    .innerJoin(queues, ITS_QUEUE)
    .leftJoin(failureSummaries, ITS_FAILURES)
    .crossJoinLateral(asLateness(selectLateness(lateLimit)))
    .where(selection)
    .orderBy(subscriptions.id);
  return rows.map(({ unfinished, ...row }) => ({ ...row, ...unfinished, countLimit }));
}
