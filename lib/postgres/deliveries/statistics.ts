import { type DeliveryWorker } from "#core/deliveries/misconfiguration.ts";
import { type SubscriptionState } from "#core/subscriptions/subscription.ts";
import { SUBSCRIPTION_GAUGE_LIMITS } from "#runtime/telemetry/instruments/deliveries.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { BACKLOG_SINCE, selectBacklog } from "../subscriptions/backlog.ts";
import { RECENT_FAILURES_SINCE } from "../subscriptions/condition.ts";
import { countLate } from "../subscriptions/lateness.ts";
import { IS_OVERDUE, selectOverdue } from "../subscriptions/overdue.ts";
import { IS_SILENT } from "../subscriptions/silence.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { MAX_COUNTED_DELIVERIES } from "../subscriptions/read.ts";
import { WORKERS } from "./push/workers.ts";
import { firstDueOf } from "../schema/delivery-lookups.ts";
import { IS_CIRCUIT_OPEN } from "../schema/circuit.ts";

/** Totals over the operator's own subscriptions in one state. */
export interface StateStatistics {
  readonly state: SubscriptionState;
  readonly subscriptions: number;
  /** Circuits that are open. */
  readonly openCircuits: number;
  /** Unfinished deliveries that are not scheduled, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly backlog: number;
  /** The age of the oldest of them; 0 if there is none. */
  readonly oldestSeconds: number;
  /** Deliveries that failed in the last day and were not retried, up to {@link MAX_COUNTED_DELIVERIES}. */
  readonly failed: number;
}

/** The figures of one of the operator's subscriptions. Counts stop at {@link SUBSCRIPTION_GAUGE_LIMITS}. */
export interface SubscriptionStatistics {
  readonly id: string;
  readonly backlog: number;
  /** The age of the oldest delivery in the backlog; 0 if there is none. */
  readonly oldestSeconds: number;
  /** 0 unless the subscription is active. */
  readonly late: number;
}

/** The figures of a subscription that expects events. */
export interface ExpectationStatistics {
  readonly id: string;
  /** 1 or 0. */
  readonly silent: number;
  readonly overdue: number;
}

// Each subquery is a lookup by index, so that no table is read through, however many subscriptions tenants have. Overdue
// deliveries are no backlog here, because nobody is behind with them.
const OWN_SUBSCRIPTIONS = `
own as materialized (
  select key, state, ordered,
    not ${EXPECTS_FOLLOW_UPS} and ${firstDueOf("key")} is not null as is_busy,
    (select ${IS_CIRCUIT_OPEN} from delivery.queue where subscription = key) as is_open,
    (select true from delivery.failure_summary where subscription = key) as has_failed
  from delivery.subscription where tenant is null and deleted_at is null
), busy as materialized (
  select key, state, ordered, date_part('epoch', now() - ${BACKLOG_SINCE}) as oldest_seconds from own as subscription where is_busy
)`;

const BY_STATE = `
with totals as (
  select state, count(*) as subscriptions, count(*) filter (where is_open) as open_circuits from own group by state
)
select wanted as state, coalesce(subscriptions, 0)::int4 as subscriptions, coalesce(open_circuits, 0)::int4 as "openCircuits", (
    select count(*)::int4 from (
      select from busy as subscription, lateral (${selectBacklog(MAX_COUNTED_DELIVERIES)}) as backlog
      where subscription.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as backlog, (
    select greatest(0, max(oldest_seconds)) from busy where state = wanted
  ) as "oldestSeconds", (
    select count(*)::int4 from (
      select from own, lateral (
        select from delivery.delivery
        where subscription = key and state = 'FAILED' and finished_at > ${RECENT_FAILURES_SINCE} order by finished_at
      ) as recent
      where has_failed and own.state = wanted limit ${MAX_COUNTED_DELIVERIES}
    ) as counted
  ) as failed
from unnest(array['ACTIVE', 'PAUSED', 'DISABLED']) as wanted left join totals on totals.state = wanted`;

// Only the chosen subscriptions are counted. The backlog of a paused one grows old, and must not displace that of an active one.
const BY_SUBSCRIPTION = `
select subscription.id, greatest(0, oldest_seconds) as "oldestSeconds",
  (select count(*) from (${selectBacklog(SUBSCRIPTION_GAUGE_LIMITS.backlog)}) as backlog where is_busy) as backlog,
  ${countLate(SUBSCRIPTION_GAUGE_LIMITS.late)} as late
from (
  select key, is_busy, oldest_seconds from own left join busy using (key)
  order by oldest_seconds is null, own.state <> 'ACTIVE', oldest_seconds desc, key limit ${SUBSCRIPTION_GAUGE_LIMITS.subscriptions}
) as chosen,
  lateral (select * from delivery.subscription where key = chosen.key offset 0) as subscription,
  lateral (select * from delivery.queue where queue.subscription = chosen.key offset 0) as queue`;

const BY_EXPECTATION = `
select * from (
  select id, (${IS_SILENT})::int4 as silent,
    case when ${IS_OVERDUE} then ((${selectOverdue(SUBSCRIPTION_GAUGE_LIMITS.late)}) ->> 'count')::int4 else 0 end as overdue
  from delivery.subscription
  where tenant is null and deleted_at is null and (expect_every_ms is not null or ${EXPECTS_FOLLOW_UPS}) offset 0
) as expecting order by silent + overdue desc, id limit ${SUBSCRIPTION_GAUGE_LIMITS.subscriptions}`;

const OVERVIEW = `
with ${OWN_SUBSCRIPTIONS}
select (select json_agg(state_row) from (${BY_STATE}) as state_row) as states,
  (select coalesce(json_agg(subscription_row), '[]') from (${BY_SUBSCRIPTION}) as subscription_row) as subscriptions,
  (select coalesce(json_agg(expectation_row), '[]') from (${BY_EXPECTATION}) as expectation_row) as expectations,
  (select coalesce(json_agg(worker_row), '[]') from (${WORKERS}) as worker_row) as workers,
  (select max(tenant) is not null from delivery.subscription where deleted_at is null) as "hasTenants"`;

/** The state of delivery as a whole. */
export interface DeliveryOverview {
  /** One for each subscription state. */
  readonly states: readonly StateStatistics[];
  /** The operator's subscriptions. If there are too many, those with a backlog come first: active ones, then by its age. */
  readonly subscriptions: readonly SubscriptionStatistics[];
  /** If there are too many, those that are not met come first. */
  readonly expectations: readonly ExpectationStatistics[];
  /** The live workers that have the deliver role. */
  readonly workers: readonly DeliveryWorker[];
  /** Whether any tenant has a subscription. */
  readonly hasTenants: boolean;
}

/** Reads the overview in one statement. */
export async function readOverview(db: Database, signal: AbortSignal): Promise<DeliveryOverview> {
  return (await read<DeliveryOverview>(db, { text: OVERVIEW }, signal))[0]!;
}
