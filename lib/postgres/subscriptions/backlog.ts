import { IS } from "../schema/delivery-states.ts";
import { backlogFrom, positionFrom } from "../schema/queue-starts.ts";

// An unfinished delivery is either scheduled or in the backlog. It is scheduled until its `not_before`, and while the first
// delivery of its order key is. For example, in an ordered subscription at 10:00:
//
//   Delivery   Key   created_at   not_before   It is
//   1          a     9:00         12:00        scheduled, because its handler postponed it
//   2          a     9:10                      scheduled, because it waits behind 1
//   3          b     9:20         9:50         in the backlog since 9:50
//   4          c     9:30                      in the backlog since 9:30
//
// Every expression here is about the row `delivery`, or the deliveries of the row `subscription`.

/** SQL: what follows `from` to select the deliveries of the row `subscription`. */
export const ITS_DELIVERIES = "delivery.delivery where delivery.subscription = subscription.key";

/** SQL: what follows `from` to select the first unfinished delivery with the order key of the row `delivery`. */
export const FIRST_OF_KEY: string = `delivery.delivery as first
  where first.subscription = delivery.subscription and first.order_key = delivery.order_key and first.finished_at is null
    and first.position >= ${positionFrom("delivery.subscription")}
  order by first.position limit 1`;

const KEY_NOT_BEFORE = `case when delivery.order_key is not null then (select first.not_before from ${FIRST_OF_KEY}) end`;

/** SQL: when a scheduled delivery stops being so. Null for any other. */
export const SCHEDULED_UNTIL: string = `case when delivery.finished_at is null
  then nullif(greatest(delivery.not_before, ${KEY_NOT_BEFORE}, statement_timestamp()), statement_timestamp()) end`;

/** SQL: a delivery is unfinished, in the form that delivery_backlog_idx serves. */
export const IS_UNFINISHED = "num_nulls(delivery.finished_at) = 1";
/** SQL: when a delivery joins the backlog, unless its key holds it back. It is the order of delivery_backlog_idx. */
export const OWN_START = "greatest(delivery.created_at, delivery.not_before)";

/** SQL: the first unfinished delivery of this one's order key is not scheduled beyond `time`. True if it has no order key. */
export function isKeyFreeSince(time: string): string {
  return `(${KEY_NOT_BEFORE} > ${time}) is not true`;
}

/** Telling whether a delivery waits behind a scheduled one means reading its row, so no more than this many are examined. */
const MAX_EXAMINED = 100_000;

const NOW = "(select clock_timestamp())";

const byOwnStart = (comparison: string, limit: number, direction = "asc"): string => `(
  select * from ${ITS_DELIVERIES} and ${IS_UNFINISHED} and ${OWN_START} ${comparison}
    and ${OWN_START} >= ${backlogFrom("subscription.key")}
  order by ${OWN_START} ${direction} limit ${limit}) as delivery`;

/** SQL: a table `delivery` with the first unfinished deliveries by {@link OWN_START}, scheduled or not. */
export function firstUnfinished(limit: number): string {
  return byOwnStart("<= 'infinity'", limit);
}

/** SQL: a table `delivery` with the oldest unfinished deliveries that were created by `time`, and have no later `not_before`. */
export function oldestUnfinished(time: string, limit: number): string {
  return byOwnStart(`<= ${time}`, limit);
}

/** SQL: like {@link oldestUnfinished}, but with the newest deliveries. */
export function newestUnfinished(time: string, limit: number): string {
  return byOwnStart(`<= ${time}`, limit, "desc");
}

/** Deliveries 2, 4 and 3 of the example. */
const started = (limit: number): string => oldestUnfinished(NOW, limit);

/** Delivery 1 of the example. */
const notStarted = (limit: number): string => byOwnStart(`> ${NOW}`, limit);

/** SQL: when the last scheduled delivery is due. Null if there is none. */
export const LAST_SCHEDULED: string = `(
  select ${OWN_START} from ${ITS_DELIVERIES} and ${IS_UNFINISHED} and ${OWN_START} > ${NOW} order by ${OWN_START} desc limit 1)`;

/** SQL: whether deliveries may be waiting behind scheduled ones. Counts then stop at {@link MAX_EXAMINED}. */
const MAY_WAIT_BEHIND = `(subscription.ordered and exists (select from ${notStarted(1)}))`;

/** The started deliveries, counted for each order key, so that a long queue of one key takes one lookup. */
const countsByKey = (limit: number): string => `(
  select count, ${isKeyFreeSince("statement_timestamp()")} as is_free
  from (select subscription, order_key, count(*) from ${started(Math.min(limit, MAX_EXAMINED))} group by 1, 2) as delivery
  offset 0) as keys`;

/** SQL: a row for each delivery in the backlog, up to `limit`. */
export function selectBacklog(limit: number): string {
  return `select from ${started(limit)} where not ${MAY_WAIT_BEHIND}
    union all
    select from ${countsByKey(limit)}, generate_series(1, count) where ${MAY_WAIT_BEHIND} and is_free`;
}

/** How many deliveries of a subscription are unfinished. A count that is capped is too low. */
export interface UnfinishedCounts {
  readonly backlog: number;
  readonly isBacklogCapped: boolean;
  readonly scheduled: number;
  readonly isScheduledCapped: boolean;
}

/** SQL: the {@link UnfinishedCounts} as JSON. */
export function countUnfinished(limit: number, scheduledLimit: number): string {
  const countInIndex = `select count(*) as total, 0 as behind, count(*) = ${limit} as is_capped from ${started(limit)}`;
  const countByKey = `
    select coalesce(sum(count), 0) as total, coalesce(sum(count) filter (where not is_free), 0) as behind,
      (sum(count) = ${Math.min(limit, MAX_EXAMINED)}) is true as is_capped
    from ${countsByKey(limit)}`;
  // Because of `offset 0`, PostgreSQL tests the conditions first, and runs only one of the two counts.
  const countStarted = `
    select * from (${countInIndex} offset 0) as counted where not ${MAY_WAIT_BEHIND}
    union all
    select * from (${countByKey} offset 0) as counted where ${MAY_WAIT_BEHIND}`;
  return `(
    select json_build_object(
      'backlog', total - behind,
      'isBacklogCapped', is_capped,
      'scheduled', later + behind,
      'isScheduledCapped', later = ${scheduledLimit} or is_capped and behind > 0)
    from (select count(*) as later from ${notStarted(scheduledLimit)}) as not_started, (${countStarted}) as started)`;
}

/**
 * SQL: when the oldest delivery in the backlog joined it. It skips deliveries that are parked or have waited behind a scheduled
 * one, and goes by the first of their order key instead. Time behind a scheduled delivery is not time in the backlog.
 */
export const BACKLOG_SINCE: string = `(
  select ${OWN_START} from ${started(MAX_EXAMINED)} where not ${IS.parked} and ${isKeyFreeSince(OWN_START)} limit 1)`;
