import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { MAX_COUNTED_DELIVERIES, RECENT_FAILURES_SINCE } from "../subscriptions/read.ts";

/** Totals over the subscriptions in one state. */
export interface StateStatistics {
  readonly state: SubscriptionState;
  readonly subscriptions: number;
  /** Circuits that are open or half open. */
  readonly openCircuits: number;
  /** Unfinished deliveries, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly backlog: number;
  /** The age of the oldest of them; 0 if there is none. */
  readonly oldestSeconds: number;
  /** Deliveries that failed in the last day and were not retried, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly failed: number;
}

const oldestIn = (state: string): string =>
  `(select min(created_at) from delivery.delivery where subscription = key and state = '${state}')`;

// Every queue with unfinished deliveries has one with a due time, so the recursion finds those queues and skips idle ones.
const STATISTICS = `
with recursive next (key) as (
  select min(subscription) from delivery.delivery where due_at is not null
  union all
  select (select min(subscription) from delivery.delivery where due_at is not null and subscription > key)
  from next where key is not null
), busy as (
  select key, state from delivery.subscription where key = any(array(select key from next)) and deleted_at is null
), totals as (
  select state, count(*) as subscriptions, count(*) filter (
    where key in (select subscription from delivery.queue where circuit ->> 'state' <> 'CLOSED')) as open_circuits
  from delivery.subscription where deleted_at is null group by state
)
select wanted as state, coalesce(subscriptions, 0)::int4 as subscriptions, coalesce(open_circuits, 0)::int4 as "openCircuits", (
    select count(*)::int4 from (
      select from busy, lateral (
        select from delivery.delivery where subscription = key and state in ('PENDING', 'RETRYING') offset 0
      ) as unfinished
      where busy.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as backlog, (
    select greatest(0, date_part('epoch', now() - min(least(${oldestIn("PENDING")}, ${oldestIn("RETRYING")}))))
    from busy where busy.state = wanted
  ) as "oldestSeconds", (
    select count(*)::int4 from (
      select from delivery.failure_summary join delivery.subscription on key = subscription, lateral (
        select from delivery.delivery
        where subscription = key and state = 'FAILED' and finished_at > ${RECENT_FAILURES_SINCE} offset 0
      ) as recent
      where deleted_at is null and subscription.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as failed
from unnest(array['ACTIVE', 'PAUSED', 'DISABLED']) as wanted left join totals on totals.state = wanted`;

/** Returns one row for each subscription state. */
export function readStatistics(db: Database, signal: AbortSignal): Promise<readonly StateStatistics[]> {
  return read<StateStatistics>(db, { text: STATISTICS }, signal);
}
