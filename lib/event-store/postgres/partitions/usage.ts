import { type SizedPeriod } from "#core/store/forecast.ts";
import { type StoreUsage } from "#core/store/log.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { DETACHED_USAGE, leavesOf, PARTITIONS } from "./catalog.ts";

// Counting rows would read them all, so their number comes from the statistics. An empty partition's indexes take space
// too, which is no event's.
const USAGE = `
with sized as (
  select pg_total_relation_size(oid) as bytes, greatest(reltuples, pg_stat_get_live_tuples(oid)) as rows
  from ${leavesOf("'events.event'::regclass")}
)
select (sum(bytes) + pg_total_relation_size('events.row_group') + pg_total_relation_size('events.timeless_key'))::float8 as bytes,
  coalesce(sum(bytes) filter (where rows > 0) / nullif(sum(rows), 0), 0)::float8 as bytes_per_event,
  (select ${microsSql("min(occurred_at)")} from events.event) as oldest,
  (select to_json(each) from (${DETACHED_USAGE}) as each) as detached
from sized`;

interface Row extends Pick<StoreUsage, "bytes" | "detached"> {
  readonly bytes_per_event: number;
  readonly oldest: string | null;
}

/** Implements `StoredLog.usage`. */
export async function readUsage(db: Database, signal?: AbortSignal): Promise<StoreUsage> {
  const [row] = await read<Row>(db, { text: USAGE }, signal);
  const { bytes, bytes_per_event: bytesPerEvent, oldest, detached } = row!;
  return { bytes, bytesPerEvent, oldestTime: oldest === null ? undefined : BigInt(oldest), detached };
}

/** Implements `StoreMaintenance.measurePeriods`. */
export function measurePartitions(db: Database): Promise<readonly SizedPeriod[]> {
  const text = `select date_part('epoch', starts) * 1000 as from, date_part('epoch', ends) * 1000 as before,
      coalesce(sum(pg_total_relation_size(leaf.oid)), 0)::float8 as bytes
    from ${PARTITIONS}, lateral ${leavesOf("partitions.oid")}
    where leaf.name !~ '^event_short_' and pg_relation_size(leaf.oid) > 0 group by starts, ends order by starts`;
  return read<SizedPeriod>(db, { text });
}
