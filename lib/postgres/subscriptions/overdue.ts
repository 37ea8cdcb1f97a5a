import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { IS_HELD } from "../restores/hold.ts";
import { IS } from "../schema/delivery-states.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { newestUnfinished, oldestUnfinished, OWN_START } from "./backlog.ts";

// Deliveries join the backlog at their deadline, and are checked in that order. So the overdue ones are at its front, and need no
// index of their own. Every expression here is about the row `subscription`.

/** A subscription's overdue deliveries. */
export interface Overdue {
  readonly count: number;
  /** More may be overdue than were counted. */
  readonly isCapped: boolean;
  /** How many of them have an event without the value to match. */
  readonly withoutValue: number;
  /** The id of the oldest, and its deadline in microseconds since 1970, in decimal. */
  readonly oldest: string;
  readonly since: string;
  /** When the newest joined the backlog, in milliseconds since 1970. */
  readonly newestAt: number;
}

/** SQL: what follows `from` to select the overdue deliveries among the first `limit` of the backlog. */
export function overdueAmongFirst(limit: number): string {
  return `${oldestUnfinished("now()", limit)} where ${IS.overdue}`;
}

/** A list may count as few as this many, and must agree with the condition. */
const MAX_EXAMINED = 100;

const HAS_OVERDUE = `subscription.${EXPECTS_FOLLOW_UPS} and exists (select from ${overdueAmongFirst(MAX_EXAMINED)})`;

/** SQL: whether the subscription warns of overdue deliveries. */
export const IS_OVERDUE: string = `(${HAS_OVERDUE} and subscription.state = 'ACTIVE' and not ${IS_HELD})`;

/** Searches from the back, past the deliveries that await their first check, because counting may stop before the newest. */
const NEWEST_START = `(select ${OWN_START} from ${newestUnfinished("now()", 10_000)} where ${IS.overdue} limit 1)`;

/** SQL: the {@link Overdue} as JSON, or null if there is none. Counting stops at `limit`. */
export function selectOverdue(limit: number): string {
  const examined = Math.max(limit, MAX_EXAMINED);
  return `case when ${HAS_OVERDUE} then (
    select json_build_object(
      'count', count(*),
      'isCapped', count(*) = ${examined},
      'withoutValue', count(*) filter (where overdue = 'NO_VALUE'),
      'oldest', (array_agg(id order by not_before, id))[1]::text,
      'newestAt', date_part('epoch', greatest(max(${OWN_START}), ${NEWEST_START})) * 1000,
      'since', ${microsSql("min(not_before)")}::text)
    from ${overdueAmongFirst(examined)}) end`;
}

const OLDEST_TIMES = `
select id, (select ${microsSql("min(occurred_at)")} from ${overdueAmongFirst(MAX_EXAMINED)})::text as micros
from delivery.subscription where tenant is null and deleted_at is null and ${HAS_OVERDUE}`;

/** By subscription id, the earliest event time among its first overdue deliveries, in microseconds since 1970. */
export async function readOldestOverdueTimes(
  db: Database,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, bigint>> {
  const rows = await read<{ id: string; micros: string }>(db, { text: OLDEST_TIMES }, signal);
  return new Map(rows.map(({ id, micros }) => [id, BigInt(micros)]));
}
