import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { MAX_COUNTED_BACKLOG } from "../subscriptions/read.ts";

/** Totals over the subscriptions in one state. */
export interface StateStatistics {
  readonly state: SubscriptionState;
  readonly subscriptions: number;
  /** Circuits that are open or half open. */
  readonly openCircuits: number;
  /** Unfinished deliveries, up to {@link MAX_COUNTED_BACKLOG}. */
  readonly backlog: number;
  /** The age of the oldest of them; 0 if there is none. */
  readonly oldestSeconds: number;
}

const oldestIn = (state: string): string =>
  `(select min(created_at) from delivery.delivery where subscription = key and state = '${state}')`;

const STATISTICS = `
select wanted as state, totals.*, (
    select count(*)::int4 from (
      select from delivery.subscription, lateral (
        select from delivery.delivery where subscription = key and state in ('PENDING', 'RETRYING') offset 0
      ) as unfinished
      where deleted_at is null and subscription.state = wanted limit ${MAX_COUNTED_BACKLOG}
    ) as counted
  ) as backlog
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
