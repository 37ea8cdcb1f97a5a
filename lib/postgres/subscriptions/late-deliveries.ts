import { MAX_BACKOFF_MS } from "#core/deliveries/delivery.ts";
import { DEFAULT_LATE_AFTER_MS } from "#core/subscriptions/subscription.ts";

import { IS, IS_BACKING_OFF } from "../schema/delivery-states.ts";
import { NO_GROUP } from "../schema/keys.ts";
import { FIRST_OF_KEY, ITS_DELIVERIES, oldestUnfinished } from "./backlog.ts";

// Decides which deliveries are late. A delivery is late if it is still unfinished `late_after` after its clock started,
// whatever the reason. The one exception is a backlog that somebody built up on purpose, while it is being worked off.
//
// For example, with the default of 15 minutes, a subscription is paused at 9:00 and resumed at 10:00:
//
//   Delivery   Queued   What happens                                      Late from
//   1          9:10     Its handler fails at 10:01, and on every retry    10:15
//   2          9:50     It waits its turn, and is delivered at 10:40      never, because the backlog was moving
//   3          11:00    Its handler hangs                                 11:15
//   4          11:00    It is postponed to 14:00, and then not pulled     14:15
//
// Every expression here is about a row `subscription`, joined to its `queue`.

/** SQL: `late_after`, as an interval. */
export const LATE_AFTER: string = `coalesce(subscription.late_after_ms, ${DEFAULT_LATE_AFTER_MS}) * interval '1 ms'`;

/** SQL: the time `late_after` ago. */
export const LATE_CUTOFF: string = `(now() - ${LATE_AFTER})`;

/**
 * SQL: false if no delivery can be late. It reads at most one. An overdue delivery has a warning of its own, so an expectation is
 * late only if Weir has not got round to checking it.
 */
export const MAY_BE_LATE: string = `(subscription.state = 'ACTIVE'
  and exists (select from ${oldestUnfinished(LATE_CUTOFF, 1)} where not ${IS.overdue}))`;

// These limits bound the cost of invariant 19. At most 13,000 unfinished deliveries are examined: the 10,000 oldest, and the
// first 1,000 each of the due, leased and retrying deliveries. Each can need a lookup of the first delivery of its key, with its
// latest attempt. Judging progress reads the latest 100 recoveries and about 1,000 delivered rows, or 2,000 with fair queuing.
const MAX_OLDEST = 10_000;
const MAX_PER_STATE = 1_000;
const MAX_RECOVERIES = 100;

// One row:
// - `restarted_at` is when the latest pause, hold, catch-up or undo ended. No clock starts before it. A catch-up or undo that
//   is running counts until its latest step, so that one that is stuck does not stop the clocks for ever.
// - `recovery_periods` are the times during which recoveries were queuing deliveries.
const HISTORY = `
  select
    greatest('-infinity', queue.resumed_at, (select max(coalesce(released_at, now())) from admin.restore),
      max(active_until) filter (where is_catch_up or mode = 'UNDO_CANCEL')) as restarted_at,
    range_agg(tstzrange(started_at, active_until, '[]')) filter (where retried + created + replayed > 0) as recovery_periods
  from (
    select *, greatest(started_at, updated_at, ended_at) as active_until from delivery.recovery
    where recovery.subscription = subscription.key order by id desc limit ${MAX_RECOVERIES}) as recovery`;

/** SQL, beside {@link WITH_LATE_DELIVERIES}: some deliveries that may be late were not examined. */
export const HAS_UNEXAMINED: string = `(select count(*) = ${MAX_OLDEST} from oldest)`;

const COLUMNS =
  "id, subscription, order_key, group_key, state, created_at, queued_at, not_before, due_at, leased_at, source";
const firstOf = (condition: string, order: string): string =>
  `(select ${COLUMNS} from ${ITS_DELIVERIES} and ${condition} order by ${order} limit ${MAX_PER_STATE})`;

// The oldest deliveries can all be on time, for example behind a postponed one of their key. So that they hide no late one,
// the first of those that are due, leased and being retried are then examined too. One that keeps backing off is always due soon.
const EXAMINED = `
  select * from oldest
  union all
  select * from (
    ${firstOf(`due_at < now() + interval '${MAX_BACKOFF_MS} ms'`, "due_at")}
    union ${firstOf(IS.leased, "due_at")}
    union ${firstOf("state = 'RETRYING'", "created_at")}
    offset 0
  ) as others where ${HAS_UNEXAMINED} and id not in (select id from oldest)`;

// From here on, the row `first` is the first unfinished delivery with the order key of the row `delivery`. A delivery without
// an order key is its own `first`.
const FIRST = `
  select delivery.* where delivery.order_key is null
  union all
  (select ${COLUMNS} from ${FIRST_OF_KEY})`;

const READY_AT = "greatest(delivery.created_at, delivery.queued_at, delivery.not_before, first.not_before)";
const CLOCK_START = `greatest(${READY_AT}, restarted_at)`;

const HANGS = `first.leased_at < ${LATE_CUTOFF}`;

// Resuming makes the retries due, so one that failed before the pause simply waits its turn.
const STILL_FAILS = `first.state = 'RETRYING' and (first.leased_at is null and first.due_at > restarted_at
  or (select max(time) from delivery.attempt where attempt.delivery = first.id) > restarted_at)`;

const newestDelivered = (createdBy: string, limit: number): string => `(
  select * from ${ITS_DELIVERIES} and state = 'DELIVERED' and created_at <= ${createdBy}
  order by created_at desc, id desc limit ${limit}) as delivered`;

// No index finds the deliveries that finished recently, so the progress of a backlog is told from two signs. Either something
// has succeeded, and the queue has not reached newer events yet. Or the deliveries just before the oldest one have succeeded, as
// when one busy key or group takes longer than the others.
const QUEUE_REACHED = `(select greatest(created_at, not_before) from ${newestDelivered("now()", 1)})`;
const IS_OVERTAKEN = `(${QUEUE_REACHED} > greatest(restarted_at, delivery.queued_at)) is true`;
const OLDEST_CREATED_AT = "(select created_at from oldest limit 1)";
const OLDEST_ARE_MOVING = `exists (
  select from ${newestDelivered(OLDEST_CREATED_AT, MAX_PER_STATE)} where finished_at >= ${LATE_CUTOFF})`;
const MAKES_PROGRESS = `queue.last_success_at >= ${LATE_CUTOFF} and (not ${IS_OVERTAKEN} or ${OLDEST_ARE_MOVING})`;

// The events that came after a restart have to wait for its backlog. They get until `late_after` after its newest delivery.
// If groups take turns, the newest can be among the first to finish. The deliveries just before the oldest one then show
// whether the backlog still moves.
const clearsRestart = (createdBy: string, limit: number): string => `exists (
  select from ${newestDelivered(createdBy, limit)} where finished_at >= ${LATE_CUTOFF} and greatest(queued_at, not_before) <= restarted_at)`;
const IS_CLEARING_RESTART = `(${clearsRestart("restarted_at", 1)}
  or subscription.destination -> 'fairBy' is not null and ${clearsRestart(`least(restarted_at, ${OLDEST_CREATED_AT})`, MAX_PER_STATE)})`;

const WAS_BUILT_UP = `(${READY_AT} <= restarted_at or delivery.queued_at <@ recovery_periods)`;
const IS_EXCUSED = `(${WAS_BUILT_UP} and ${MAKES_PROGRESS} or ${IS_CLEARING_RESTART}) and (${HANGS} or ${STILL_FAILS}) is not true`;

const PLACE = `case
  when delivery.leased_at is not null then 'withConsumer'
  when delivery.id <> first.id or delivery.due_at is null then 'behindKey'
  when delivery.state = 'RETRYING' then 'retrying'
  when ${IS_BACKING_OFF} then 'givenBack'
  else 'waiting' end`;

/**
 * SQL: a `with` clause that defines the table `late`, which has the late deliveries, oldest first. PostgreSQL computes only
 * as many of its rows as are read. The columns that begin with `first_` describe the first delivery of the order key.
 */
export const WITH_LATE_DELIVERIES: string = `
with history as materialized (
  select * from (${HISTORY}) as times where restarted_at < ${LATE_CUTOFF}
), oldest as materialized (
  select ${COLUMNS} from ${oldestUnfinished(LATE_CUTOFF, MAX_OLDEST)}
), late as materialized (
  select found.* from history, lateral (
    select delivery.source, delivery.due_at, ${PLACE} as place, ${CLOCK_START} as clock_start,
      first.id as first_id, first.state as first_state, first.due_at as first_due_at,
      coalesce(first.group_key, ${NO_GROUP}) as first_group, ${HANGS} as first_hangs
    from (${EXAMINED}) as delivery, lateral (${FIRST}) as first
    where ${CLOCK_START} < ${LATE_CUTOFF} and (${IS_EXCUSED}) is not true offset 0) as found
)`;
