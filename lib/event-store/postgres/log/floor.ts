import { ownEventsTopics } from "#core/postgres-topics.ts";
import { type LogFloor, type LogFloors, type Retained } from "#core/store/log.ts";
import { logStartTimes } from "#postgres/log/resets.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { PARTITIONS } from "../partitions/catalog.ts";
import { IS_IN_CURRENT_LOG } from "./current-log.ts";

// events.rollup_era has a permanent row for every log partition that was ever stored, so finding each one's last
// event takes one index probe. The `exists` check avoids scanning a whole log partition when the table has no rows
// from a recreated topic.
const floorOf = (table: string, condition: string): string => `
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
) as last`;

/** Few pages match, if any, and the indexes find them. */
const USE_INDEXES = "set local enable_seqscan = off";

const COLUMNS = "topic, partition, log_since, next_offset, receive_time";

const ONLY_RAISE = `do update
set log_since = excluded.log_since, next_offset = excluded.next_offset,
  receive_time = greatest(floor.receive_time, excluded.receive_time)
where (floor.log_since, floor.next_offset) < (excluded.log_since, excluded.next_offset)`;

/**
 * Records that a table partition's events are being removed from events.event. Call it in the same transaction.
 *
 * @param table the table's name. It is interpolated into SQL, so it must never come from a user.
 */
export async function raiseFloor(tx: Tx, table: string): Promise<void> {
  await tx.query({ text: USE_INDEXES });
  await tx.query({ text: raiseCommonFloorSql(floorOf(table, "true")) });
}

/** SQL that raises the floor that applies to every tail. `floors` is SQL that selects {@link COLUMNS}. */
export function raiseCommonFloorSql(floors: string): string {
  return `insert into events.log_floor as floor (${COLUMNS}) ${floors} on conflict (topic, partition) ${ONLY_RAISE}`;
}

/** Like {@link raiseCommonFloorSql}, for the floor of a short part. */
export function raiseShortFloorSql(partId: number, floors: string): string {
  return `insert into consumer.short_floor as floor (part, ${COLUMNS})
    select ${partId}, * from (${floors}) as removed on conflict (topic, part, partition) ${ONLY_RAISE}`;
}

/** SQL: whether the long retention has removed events, given that the floor has been raised. */
const IS_LONG_REMOVAL = `(exists (select from consumer.expired_time where had_events)
  or not exists (select from consumer.short_part where removed_before is not null))`;

/**
 * Weir 0.12 and earlier removed events without recording a time, so only the floor shows that they did. This records that
 * time, and must come before `recordShortExpiry`.
 *
 * @param oldestStart SQL that selects the start of the store's oldest period.
 */
export async function recordEarlierRemoval(tx: Tx, oldestStart: string): Promise<void> {
  await tx.query({
    text: `insert into consumer.expired_time (expired_before, had_events) select (${oldestStart}), true
      where exists (select from events.log_floor) and ${IS_LONG_REMOVAL} and not exists (select from consumer.expired_time where had_events)`,
  });
}

/** The events that are being removed from a short part. */
export interface RemovedFromPart {
  readonly id: number;
  /** SQL that selects them. */
  readonly condition: string;
}

/**
 * Like {@link raiseFloor}, for the floors of the short parts. Call it before `recordShortExpiry`.
 *
 * @param hasOlderProcesses also raises the common floor, which is the only one that a server of Weir 0.14 reads.
 */
export async function raiseShortFloors(
  tx: Tx,
  parts: readonly RemovedFromPart[],
  hasOlderProcesses: boolean,
): Promise<void> {
  await recordEarlierRemoval(tx, `select min(starts) from ${PARTITIONS}`);
  await tx.query({ text: USE_INDEXES });
  for (const { id, condition } of parts) {
    await tx.query({ text: raiseShortFloorSql(id, floorOf("event", condition)) });
    const forOlder = `select ${COLUMNS} from consumer.short_floor where part = ${id} and ${hasOlderProcesses}`;
    // Even without rows, this statement fails while the events are being moved to OpenSearch.
    await tx.query({ text: raiseCommonFloorSql(forOlder) });
  }
}

interface FloorRow {
  /** Null for the common floor. */
  readonly pattern: string | null;
  readonly types: readonly string[] | null;
  readonly offsets: Readonly<Record<string, string>>;
  readonly millis: number;
}

const READ_FLOORS = `
select pattern, removed_types as types, offsets, millis from (
  select part, json_object_agg(partition, next_offset::text) as offsets, ${millisSql("max(receive_time)")} as millis
  from (select null as part, ${COLUMNS} from events.log_floor union all select part, ${COLUMNS} from consumer.short_floor) as floor
  left join ${logStartTimes("$1")} as log on log_partition = partition
  where topic = $1 and floor.log_since = coalesce(log.log_since, '-infinity') group by part
) as floors left join consumer.short_part on id = part`;

/** Implements `StoredLog.logFloor`. */
export async function logFloor(db: Database, topic: string, signal?: AbortSignal): Promise<LogFloors> {
  const rows = await read<FloorRow>(
    db,
    { name: "log-floor.read", text: READ_FLOORS, values: [topic] },
    signal,
  );
  const common = rows.find(({ pattern }) => pattern === null);
  const short: LogFloors["short"] = rows.flatMap((row) =>
    row.pattern === null ? [] : { ...toFloor(row), pattern: row.pattern, removedTypes: row.types ?? "any" },
  );
  return { ...toFloor(common), short };
}

function toFloor(row: FloorRow | undefined): LogFloor {
  const offsets = Object.entries(row?.offsets ?? {});
  return {
    offsets: new Map(offsets.map(([partition, offset]) => [Number(partition), BigInt(offset)])),
    receiveTime: row?.millis,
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
