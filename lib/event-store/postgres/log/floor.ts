import { ownEventsTopics } from "#core/postgres-topics.ts";
import { type LogFloor, type Retained } from "#core/store/log.ts";
import { logStartTimes } from "#postgres/log/resets.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { PARTITIONS } from "../partitions/catalog.ts";
import { IS_IN_CURRENT_LOG } from "./current-log.ts";

// events.rollup_era has a permanent row for every log partition that was ever stored, so finding each one's last
// event takes one index probe. The `exists` check avoids scanning a whole log partition when the table has no rows
// from a recreated topic.
const raiseFrom = (table: string, condition: string): string => `
insert into events.log_floor as floor (topic, partition, log_since, next_offset, receive_time)
select log.topic, log.partition, log.log_since, last."offset" + 1, last.receive_time
from (
  select * from (
    select era.topic, era.partition, coalesce(max(log_since), '-infinity') as log_since
    from events.rollup_era as era left join consumer.checkpoint using (topic, partition) group by era.topic, era.partition
  ) as known
  where log_since = '-infinity' or exists (select from events.${table} where ${condition} and (stored_at at time zone 'UTC') >= (log_since at time zone 'UTC')) offset 0
) as log
cross join lateral (
  select "offset", receive_time from events.${table} as event
  where ${condition} and event.topic = log.topic and event.partition = log.partition and ${IS_IN_CURRENT_LOG} order by "offset" desc limit 1
) as last
on conflict (topic, partition) do update
set log_since = excluded.log_since, next_offset = excluded.next_offset,
  receive_time = greatest(floor.receive_time, excluded.receive_time)
where (floor.log_since, floor.next_offset) < (excluded.log_since, excluded.next_offset)`;

/**
 * Records that a table partition's events are being removed from events.event. Call it in the same transaction.
 *
 * @param table the table's name. It is interpolated into SQL, so it must never come from a user.
 */
export async function raiseFloor(tx: Tx, table: string): Promise<void> {
  await raise(tx, table, "true");
}

async function raise(tx: Tx, table: string, condition: string): Promise<void> {
  // Few pages match, if any, and the indexes find them.
  await tx.query({ text: "set local enable_seqscan = off" });
  await tx.query({ text: raiseFrom(table, condition) });
}

/** SQL: whether the long retention has removed events, given that the floor has been raised. */
const IS_LONG_REMOVAL = `(exists (select from consumer.expired_time where had_events)
  or not exists (select from consumer.short_part where removed_before is not null))`;

// Weir 0.12 and earlier removed events without recording a time, so only the floor shows that they did.
const RECORD_EARLIER_REMOVAL = `
insert into consumer.expired_time (expired_before, had_events)
select min(starts), true from ${PARTITIONS}
having exists (select from events.log_floor) and ${IS_LONG_REMOVAL} and not exists (select from consumer.expired_time where had_events)`;

/**
 * Like {@link raiseFloor}, for the events that the short retention removes. Call it before `recordShortExpiry`.
 *
 * @param condition SQL that selects them.
 */
export async function raiseFloorForShort(tx: Tx, condition: string): Promise<void> {
  await tx.query({ text: RECORD_EARLIER_REMOVAL });
  await raise(tx, "event", condition);
}

/** @throws QueryTimeoutError if the pool's statement timeout is exceeded. */
export async function logFloor(db: Database, topic: string, signal?: AbortSignal): Promise<LogFloor> {
  const rows = await read<{ partition: number; next_offset: string; millis: string }>(
    db,
    {
      name: "log-floor.read",
      text: `select partition, next_offset, floor(extract(epoch from receive_time) * 1000)::bigint as millis
        from events.log_floor as floor left join ${logStartTimes("$1")} as log on log_partition = partition
        where topic = $1 and floor.log_since = coalesce(log.log_since, '-infinity')`,
      values: [topic],
    },
    signal,
  );
  return {
    offsets: new Map(rows.map((row) => [row.partition, BigInt(row.next_offset)])),
    receiveTime: rows.length === 0 ? undefined : Math.max(...rows.map(({ millis }) => Number(millis))),
  };
}

const RETAINED = `
select exists (select from events.log_floor where topic = any($1)) and ${IS_LONG_REMOVAL} as has_removed,
  (select date_part('epoch', min(starts)) * 1000 from ${PARTITIONS}) as since`;

/** Implements `StoredLog.retained`. */
export async function retained(db: Database, topic: string, signal?: AbortSignal): Promise<Retained> {
  const statement = { name: "log-floor.retained", text: RETAINED, values: [ownEventsTopics(topic)] };
  const [row] = await read<{ has_removed: boolean; since: number | null }>(db, statement, signal);
  return { hasRemovedEvents: row!.has_removed, since: row!.since ?? undefined };
}
