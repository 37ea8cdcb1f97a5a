import { WEIR_SOURCE } from "#core/own-events.ts";
import { type PullLimit } from "#core/subscriptions/sharing.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { NO_GROUP } from "../schema/keys.ts";
import { AWAITED_RECOVERY } from "./cancellations.ts";
import {
  HAS_UNEXAMINED,
  LATE_AFTER,
  LATE_CUTOFF,
  MAY_BE_LATE,
  WITH_LATE_DELIVERIES,
} from "./late-deliveries.ts";
import { FULL_GROUPS, REACHED_LIMIT } from "./reached-limits.ts";

// Counts a subscription's late deliveries, and names the reason if it is a known one. Every expression here is about a row
// `subscription`, joined to its `queue`.

const PLACES = ["retrying", "withConsumer", "givenBack", "behindKey", "waiting"] as const;

/** Where a late delivery is. */
export type LatePlace = (typeof PLACES)[number];

/** A subscription's late deliveries. */
export interface Lateness {
  readonly code: "KEY_BLOCKED" | "FALLING_BEHIND" | "LATE";
  /** For KEY_BLOCKED, the id of the delivery that the others of its key wait for, in decimal. */
  readonly blockedBy: string | null;
  readonly count: number;
  /** More may be late than were counted. */
  readonly isCapped: boolean;
  readonly places: Readonly<Record<LatePlace, number>>;
  /** When the first of them became late, in microseconds since 1970, in decimal. */
  readonly since: string;
  /** Whether any delivery has succeeded within `late_after`. */
  readonly hasRecentSuccess: boolean;
  /** Whether a running cancellation, undo or catch-up may be holding them back. */
  readonly awaitsRecovery: boolean;
  /** Whether a consumer has held one of them for all of `late_after`. */
  readonly hasHangingHandler: boolean;
  /** Whether none of them has a group. */
  readonly isUngrouped: boolean;
  /** The limit of a pull subscription that holds some of them back at this moment. */
  readonly reachedLimit: PullLimit | null;
}

const MIN_OWN_EVENTS = 100;

/**
 * SQL: whether these deliveries deserve a finding. Weir's own events do so only in large numbers. Otherwise the event
 * `weir.problem.resolved` about a subscription without a filter would itself be left waiting, and raise the next alert.
 *
 * @param rows what follows `from` in a query of the deliveries.
 */
export function deserveFinding(rows: string): string {
  return `(select bool_or(source <> '${WEIR_SOURCE}') or count(*) = ${MIN_OWN_EVENTS}
    from (select source from ${rows} limit ${MIN_OWN_EVENTS}) as sample) is true`;
}

const LAST_ERROR_AT =
  "(select last_error_at from delivery.failure_summary where subscription = subscription.key)";
const HAS_RECENT_ATTEMPTS = `greatest(queue.last_success_at, ${LAST_ERROR_AT}) >= ${LATE_CUTOFF}`;

// The reason is that of the delivery that has waited longest for its turn, rather than for its own retry or handler. If the
// retry ahead of it is long overdue itself, the whole subscription is behind, and not just this key.
const KNOWN_REASON = `
  select first_id, case
    when first_state = 'RETRYING' and first_due_at >= ${LATE_CUTOFF} then 'KEY_BLOCKED'
    when ${HAS_RECENT_ATTEMPTS} and ${AWAITED_RECOVERY} is null then 'FALLING_BEHIND' end as code
  from late where due_at is null or due_at < ${LATE_CUTOFF} limit 1`;

/** Null if nothing is late. `columns` can use the table `late` and the row `reason`. */
const ifLate = (columns: string): string => `case when ${MAY_BE_LATE} then (${WITH_LATE_DELIVERIES}
  select ${columns} from (select) as one_row left join (${KNOWN_REASON}) as reason on true
  where reason.code is not null or ${deserveFinding("late")}) end`;

const CODE = "coalesce(reason.code, 'LATE')";

/** SQL: the {@link Lateness.code}, or null if nothing is late. */
export const LATE_CODE: string = ifLate(CODE);

/** SQL: how many deliveries are late, up to `limit`. */
export function countLate(limit: number): string {
  return `coalesce(${ifLate(`(select count(*)::int4 from (select from late limit ${limit}) as counted)`)}, 0)`;
}

/** SQL: the {@link Lateness} as JSON, or null if nothing is late. Counting stops at `limit`. */
export function selectLateness(limit: number): string {
  const places = PLACES.map((place) => `'${place}', count(*) filter (where place = '${place}')`);
  return ifLate(`(
    select json_build_object(
      'code', ${CODE},
      'blockedBy', case when reason.code = 'KEY_BLOCKED' then reason.first_id::text end,
      'count', count(*),
      'isCapped', count(*) = ${limit} or ${HAS_UNEXAMINED},
      'places', json_build_object(${places.join(", ")}),
      'since', ${microsSql(`min(clock_start) + ${LATE_AFTER}`)}::text,
      'hasRecentSuccess', (queue.last_success_at >= ${LATE_CUTOFF}) is true,
      'isUngrouped', bool_and(first_group = ${NO_GROUP}) is true,
      'hasHangingHandler', bool_or(first_hangs) is true,
      'reachedLimit', case
        when bool_or(first_due_at <= now() and first_group in (${FULL_GROUPS})) then 'maxInFlightPerGroup'
        when bool_or(first_due_at <= now()) then ${REACHED_LIMIT} end,
      'awaitsRecovery', ${AWAITED_RECOVERY} is not null)
    from (select * from late limit ${limit}) as counted)`);
}
