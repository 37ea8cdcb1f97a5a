import { type DeliveryWorker } from "#core/deliveries/misconfiguration.ts";
import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { BACKLOG_SINCE, selectBacklog } from "../subscriptions/backlog.ts";
import { RECENT_FAILURES_SINCE } from "../subscriptions/condition.ts";
import { MAX_COUNTED_DELIVERIES } from "../subscriptions/read.ts";
import { WORKERS } from "./workers.ts";

/** Totals over the operator's own subscriptions in one state. */
export interface StateStatistics {
  readonly state: SubscriptionState;
  readonly subscriptions: number;
  /** Circuits that are open or half open. */
  readonly openCircuits: number;
  /** Unfinished deliveries that are not scheduled, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly backlog: number;
  /** The age of the oldest of them; 0 if there is none. */
  readonly oldestSeconds: number;
  /** Deliveries that failed in the last day and were not retried, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly failed: number;
}

// Each subquery is a lookup by index, so that no table is read through, however many subscriptions tenants have.
const STATISTICS = `
with own as materialized (
  select key, state, ordered,
    (select true from delivery.delivery where subscription = key and due_at is not null limit 1) as is_busy,
    (select circuit ->> 'state' <> 'CLOSED' from delivery.queue where subscription = key) as is_open,
    (select true from delivery.failure_summary where subscription = key) as has_failed
  from delivery.subscription where tenant is null and deleted_at is null
), busy as (
  select key, state, ordered from own where is_busy
), totals as (
  select state, count(*) as subscriptions, count(*) filter (where is_open) as open_circuits from own group by state
)
select wanted as state, coalesce(subscriptions, 0)::int4 as subscriptions, coalesce(open_circuits, 0)::int4 as "openCircuits", (
    select count(*)::int4 from (
      select from busy as subscription, lateral (${selectBacklog(MAX_COUNTED_DELIVERIES)}) as backlog
      where subscription.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as backlog, (
    select greatest(0, date_part('epoch', now() - min(${BACKLOG_SINCE})))
    from busy as subscription where subscription.state = wanted
  ) as "oldestSeconds", (
    select count(*)::int4 from (
      select from own, lateral (
        select from delivery.delivery
        where subscription = key and state = 'FAILED' and finished_at > ${RECENT_FAILURES_SINCE} offset 0
      ) as recent
      where has_failed and own.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as failed
from unnest(array['ACTIVE', 'PAUSED', 'DISABLED']) as wanted left join totals on totals.state = wanted`;

const OVERVIEW = `
select (select json_agg(state_row) from (${STATISTICS}) as state_row) as states,
  (select coalesce(json_agg(worker_row), '[]') from (${WORKERS}) as worker_row) as workers,
  (select max(tenant) is not null from delivery.subscription where deleted_at is null) as "hasTenants"`;

/** The state of delivery as a whole. */
export interface DeliveryOverview {
  /** One for each subscription state. */
  readonly states: readonly StateStatistics[];
  /** The live workers that have the deliver role. */
  readonly workers: readonly DeliveryWorker[];
  /** Whether any tenant has a subscription. */
  readonly hasTenants: boolean;
}

/** Reads the overview in one statement. */
export async function readOverview(db: Database, signal: AbortSignal): Promise<DeliveryOverview> {
  return (await read<DeliveryOverview>(db, { text: OVERVIEW }, signal))[0]!;
}
