import { BASE_INTERVAL_MS, type BinCount, binOf, type StatsRange } from "#core/deliveries/attempt-stats.ts";
import { type DeliveryChange } from "#core/deliveries/change.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { DELETE_OLD_FINISH_COUNTS } from "./rates.ts";

/** In place of a subscription's key, selects the sums over all subscriptions. No subscription has this key. */
export const ALL_SUBSCRIPTIONS = 0;

const RETENTION = "31 days";
const DELETE_BATCH = 10_000;

type Sum = Record<keyof BinCount | "lastMs", number> & { id: string };

const SUMS = bulkRows<Sum>({
  id: ["text", (row) => row.id],
  time_ms: ["float8", (row) => row.timeMs],
  bin: ["int2", (row) => row.bin],
  succeeded: ["int4", (row) => row.succeeded],
  failed: ["int4", (row) => row.failed],
  total_ms: ["float8", (row) => row.totalMs],
  last_ms: ["float8", (row) => row.lastMs],
});

// A change names its subscription by id, and a deleted subscription's id can be used again. The check of
// `created_at` keeps the old one's attempts from counting for the new one.
// The totals are stored too, under ALL_SUBSCRIPTIONS, so that reading them does not cost more with more
// subscriptions. One worker counts at a time, so there is no contention for those rows.
const ADD = `
with new as (
  select * from ${SUMS.unnest} as new (${SUMS.names})
)
insert into delivery.attempt_count as stored (subscription, time, duration_bin, succeeded, failed, total_ms)
select key, to_timestamp(time_ms / 1000), bin, succeeded, failed, total_ms
from new join delivery.subscription
  on subscription.id = new.id collate "C" and deleted_at is null and created_at <= to_timestamp((last_ms + 1) / 1000)
union all
select ${ALL_SUBSCRIPTIONS}, to_timestamp(time_ms / 1000), bin, sum(succeeded), sum(failed), sum(total_ms)
from new group by time_ms, bin
on conflict (subscription, time, duration_bin) do update
set succeeded = stored.succeeded + excluded.succeeded, failed = stored.failed + excluded.failed,
  total_ms = stored.total_ms + excluded.total_ms`;

const READ = `
select floor(date_part('epoch', time) * 1000 / $4) * $4 as "timeMs", duration_bin as bin,
  sum(succeeded)::float8 as succeeded, sum(failed)::float8 as failed, sum(total_ms) as "totalMs"
from delivery.attempt_count
where subscription = $1 and time >= to_timestamp($2::float8 / 1000) and time < to_timestamp($3::float8 / 1000)
group by 1, 2`;

const DELETE_OLD = `
with finish_counts as (${DELETE_OLD_FINISH_COUNTS})
delete from delivery.attempt_count where ctid = any(array(
  select ctid from delivery.attempt_count where time < now() - interval '${RETENTION}'
  limit ${DELETE_BATCH} for update skip locked))`;

/**
 * Counts the attempts in notices of changes. Call it in the transaction that deletes the notices: each attempt is then
 * counted once, many at a time, and at no cost to recording it.
 */
export async function countAttempts(
  tx: Tx,
  notices: readonly { readonly timeMs: number; readonly body: unknown }[],
): Promise<void> {
  const sums = new Map<string, Sum>();
  for (const notice of notices) {
    for (const { subscription: id, attempt } of notice.body as readonly DeliveryChange[]) {
      if (attempt === undefined) continue;
      const [timeMs, bin] = [attempt.time - (attempt.time % BASE_INTERVAL_MS), binOf(attempt.durationMs)];
      const key = `${id} ${timeMs} ${bin}`;
      const sum = sums.get(key) ?? { id, timeMs, bin, succeeded: 0, failed: 0, totalMs: 0, lastMs: 0 };
      sum[attempt.outcome === "SUCCEEDED" ? "succeeded" : "failed"] += 1;
      sum.totalMs += attempt.durationMs;
      sum.lastMs = notice.timeMs;
      sums.set(key, sum);
    }
  }
  if (sums.size === 0) return;
  await tx.query({ name: "deliveries.count-attempts", text: ADD, values: SUMS.values([...sums.values()]) });
}

/** Returns a subscription's counts for each interval of the range and each bin that has attempts. */
export function readAttemptCounts(
  db: Database,
  key: number,
  { fromMs, toMs, intervalMs }: StatsRange,
  signal: AbortSignal,
): Promise<readonly BinCount[]> {
  return read<BinCount>(db, { text: READ, values: [key, fromMs, toMs, intervalMs] }, signal);
}

/** Deletes a batch of the counts that are older than a month, and the old counts of finished deliveries. Returns whether more may be left. */
export async function deleteOldAttemptCounts(db: Database): Promise<boolean> {
  const { rowCount } = await db.pool.query(DELETE_OLD);
  return rowCount === DELETE_BATCH;
}
