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

const STATISTICS = `
select wanted as state, totals.*, (
    select count(*)::int4 from (
      select from delivery.subscription, lateral (
        select from delivery.delivery where subscription = key and state in ('PENDING', 'RETRYING') offset 0
      ) as unfinished
      where deleted_at is null and subscription.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as backlog, (
    select count(*)::int4 from (
      select from delivery.failure_summary join delivery.subscription on key = subscription, lateral (
        select from delivery.delivery
        where subscription = key and state = 'FAILED' and finished_at > ${RECENT_FAILURES_SINCE} offset 0
      ) as recent
      where deleted_at is null and subscription.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as failed
from unnest(array['ACTIVE', 'PAUSED', 'DISABLED']) as wanted, lateral (
  select count(*)::int4 as subscriptions,
    (count(*) filter (where circuit ->> 'state' <> 'CLOSED'))::int4 as "openCircuits",
    greatest(0, date_part('epoch', now() - min(least(${oldestIn("PENDING")}, ${oldestIn("RETRYING")})))) as "oldestSeconds"
  from delivery.subscription join delivery.queue on queue.subscription = key
  where deleted_at is null and subscription.state = wanted
) as totals`;

/** Returns one row for each subscription state. */
export function readStatistics(db: Database, signal: AbortSignal): Promise<readonly StateStatistics[]> {
  return read<StateStatistics>(db, { text: STATISTICS }, signal);
}
