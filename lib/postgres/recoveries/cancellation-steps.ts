import { type SQL, sql } from "../db/drizzle.ts";
import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";

// Which deliveries a cancellation has cancelled, without another write to each of them. Whatever cancels a delivery holds its
// queue's lock, and notes the time in the delivery. So a cancellation only records when each of its steps held that lock.
//
// For example, two steps hold it from 10.0 to 10.1 and from 10.3 to 10.4. A delivery that was cancelled at 10.2 is someone
// else's. So is one that the first step cancelled, if it was retried and then cancelled by hand at 11.0.

/** SQL: when the row `delivery` was cancelled, if it is cancelled or will be when its lease ends. */
export const CANCELLED_AT = "coalesce(delivery.cancelled_at, delivery.finished_at)";

/** Records `cancel` as a step of a cancellation. It must return how many deliveries it has cancelled, and so does this. */
export async function recordStep(
  { tx }: LockedQueue,
  cancellation: bigint,
  cancel: () => Promise<number>,
): Promise<number> {
  const startedAt = await readClock(tx);
  const count = await cancel();
  if (count > 0)
    await tx.query({
      text: `insert into delivery.cancellation_step (recovery, started_at, ended_at, cancelled)
        values ($1, $2::timestamptz, clock_timestamp(), $3)`,
      values: [cancellation, encodeTimestamptz(startedAt), count],
    });
  return count;
}

async function readClock(tx: Tx): Promise<bigint> {
  const { rows } = await tx.query<{ now: string }>({
    text: `select ${microsSql("clock_timestamp()")} as now`,
  });
  return BigInt(rows[0]!.now);
}

/** SQL: this cancellation cancelled the row `delivery`, given that the row is cancelled. */
export function wasCancelledBy(cancellation: bigint): SQL {
  const time = sql.raw(CANCELLED_AT);
  return sql`${time} <= (
    select ended_at from delivery.cancellation_step as step where step.recovery = ${cancellation} and step.started_at <= ${time}
    order by step.started_at desc limit 1)`;
}

/** Whether all steps of a cancellation are on record. Workers of Weir 0.14 and earlier record none. */
export async function hasAllSteps(db: Database, cancellation: bigint): Promise<boolean> {
  const { rows } = await db.pool.query<{ has_all: boolean }>({
    text: `select cancelled = (select coalesce(sum(cancelled), 0) from delivery.cancellation_step where recovery = $1) as has_all
      from delivery.recovery where id = $1`,
    values: [cancellation],
  });
  return rows[0]?.has_all === true;
}
