import { type DeliveryChange } from "#core/deliveries/change.ts";
import { DELIVERY_STATES } from "#core/deliveries/delivery.ts";
import { type BacklogRates } from "#core/deliveries/trend.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { firstDueOf, leasesOf } from "../schema/delivery-lookups.ts";

// Measures how fast deliveries join and leave a backlog. An index has those that were created lately. None has those that
// finished lately, and one would slow down every acknowledgement. So the worker that publishes their notices counts them.

const INTERVAL_MS = 10_000;
/** Beyond this many new deliveries, their rate is taken from the newest. */
const MAX_ADDED = 10_000;

const ADD = `
insert into delivery.finish_count as stored (subscription, time, count)
select key, to_timestamp(time_ms / 1000), count
from unnest($1::text[], $2::float8[], $3::int4[], $4::float8[]) as new (id, time_ms, count, last_ms) join delivery.subscription
  on subscription.id = new.id collate "C" and deleted_at is null and created_at <= to_timestamp((last_ms + 1) / 1000)
on conflict (subscription, time) do update set count = stored.count + excluded.count`;

/** SQL: deletes the counts that no measurement needs any more. */
export const DELETE_OLD_FINISH_COUNTS =
  "delete from delivery.finish_count where time < now() - interval '2 min'";

// One row about the rows `subscription` and `queue`. The period begins with an interval about a minute ago, and ends at the
// first notice that is not counted yet. A success without any count is still waiting to be counted, so the rate is not known.
const FINISHED = `
select since, until, case when until > since and (count > 0 or (queue.last_success_at >= since) is not true)
  then count / date_part('epoch', until - since) end as per_second
from date_bin('${INTERVAL_MS} ms', now() - interval '55 s', 'epoch') as first_interval, lateral (
  select greatest(first_interval, subscription.created_at) as since,
    least(now(), (select created_at from delivery.notice where kind = 'changes' order by id limit 1)) as until,
    (select coalesce(sum(count), 0) from delivery.finish_count
      where finish_count.subscription = subscription.key and time >= first_interval) as count offset 0
) as period`;

/** SQL: how many deliveries of the rows `subscription` and `queue` have finished each second in the last minute. Null if that is not known. */
export const FINISHED_PER_SECOND: string = `(select per_second from (${FINISHED}) as finished)`;

// A delayed delivery joins the backlog when its delay is over.
const RATES = `
select finished.per_second as "finishedPerSecond",
  ${firstDueOf("$1")} <= now() or exists (select from ${leasesOf("$1")}) as "hasWork", (
  select count(*) / date_part('epoch', case when count(*) < ${MAX_ADDED} then until - since
    else greatest(until - delay - min(created_at), interval '1 s') end)
  from (
    select added.created_at from unnest($2::text[]) as wanted, lateral (
      select created_at from delivery.delivery
      where delivery.subscription = $1 and state = wanted and created_at >= since - delay and created_at < until - delay
      order by created_at desc, id desc limit ${MAX_ADDED}
    ) as added order by added.created_at desc limit ${MAX_ADDED}
  ) as newest) as "addedPerSecond"
from delivery.subscription join delivery.queue on queue.subscription = key,
  lateral (select delay_ms * interval '1 ms' as delay) as settings, lateral (${FINISHED} offset 0) as finished
where key = $1 and finished.per_second is not null`;

/** Counts the deliveries that were delivered or have failed in notices of changes. Call it in the transaction that deletes the notices. */
export function countFinished(
  tx: Tx,
  notices: readonly { readonly timeMs: number; readonly body: unknown }[],
): void {
  const sums = new Map<string, { id: string; timeMs: number; count: number; lastMs: number }>();
  for (const notice of notices) {
    const timeMs = notice.timeMs - (notice.timeMs % INTERVAL_MS);
    for (const { subscription: id, state } of notice.body as readonly DeliveryChange[]) {
      if (state !== "DELIVERED" && state !== "FAILED") continue;
      const key = `${id} ${timeMs}`;
      sums.set(key, { id, timeMs, count: (sums.get(key)?.count ?? 0) + 1, lastMs: notice.timeMs });
    }
  }
  if (sums.size === 0) return;
  const columns = ["id", "timeMs", "count", "lastMs"] as const;
  const values = columns.map((column) => Array.from(sums.values(), (sum) => sum[column]));
  tx.defer({ name: "deliveries.count-finished", text: ADD, values });
}

interface Measurement extends BacklogRates {
  /** Some delivery is due or leased. Otherwise the backlog only waits for its retries. */
  readonly hasWork: boolean | null;
}

/** Measures the last minute of the subscription with this key. Returns undefined if its finished deliveries are not being counted. */
export async function readBacklogRates(
  db: Database,
  key: number,
  signal?: AbortSignal,
): Promise<Measurement | undefined> {
  const states = DELIVERY_STATES.filter((state) => state !== "CANCELLED");
  return (await read<Measurement>(db, { text: RATES, values: [key, states] }, signal))[0];
}
