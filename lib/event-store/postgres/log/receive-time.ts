import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { recordExpiredReceiveTime, type RetentionKind } from "#postgres/retention/expired-times.ts";

// Storing waits for this, so it must not read every row. The event with the highest offset in each partition is usually the one
// that was received last. The index on receive_time then finds the few pages with later events, as after a replay or a move
// of the log.

/** The events that retention is removing. */
export interface RemovedRows {
  /** The table's name. It is interpolated into SQL, so it must never come from a user. */
  readonly table: string;
  /** SQL that selects them. */
  readonly condition: string;
  /** The end of their period, in milliseconds since 1970. */
  readonly before: number;
}

/** Records when the last of some events was received. Call it after the log floor is raised, in the same transaction. */
export async function recordLastReceived(
  tx: Tx,
  kind: RetentionKind,
  { table, condition, before }: RemovedRows,
): Promise<void> {
  const latestOf = async (rows: string): Promise<number> => {
    const text = `select ${millisSql("max(receive_time)")} as latest from (${rows} offset 0) as event`;
    return (await tx.query<{ latest: number | null }>({ text })).rows[0]!.latest ?? -Infinity;
  };
  const guess = await latestOf(`
    select last.receive_time from (select distinct partition from events.rollup_era) as log cross join lateral (
      select receive_time from events.${table} as event
      where ${condition} and event.partition = log.partition order by "offset" desc limit 1
    ) as last`);
  // An earlier receive time does not matter, because the period's end is recorded anyway.
  const since = new Date(Math.max(guess, before)).toISOString();
  const later = await latestOf(`
    select receive_time from events.${table}
    where ${condition} and (receive_time at time zone 'UTC') >= '${since}'::timestamp`);
  const latest = Math.max(guess, later);
  if (latest > -Infinity) await recordExpiredReceiveTime(tx, kind, latest);
}
