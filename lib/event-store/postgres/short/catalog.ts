import { type SizedShortDay } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { PARTITIONS } from "../partitions/catalog.ts";

// With a short retention for /api and /devices/*, a table partition is divided by source, and each short part by day:
//
//   event_2027_01
//   ├─ event_long_7                  all other sources
//   ├─ event_short_7                 /api
//   │  ├─ event_short_7_2027_01_08   a day table
//   │  ├─ event_short_7_2027_01_09
//   │  └─ event_short_7_late         the late table: the days that have no table
//   └─ event_short_8                 /devices/*, divided in the same way
//
// The number is the id of the part's row in consumer.short_part. The names give the rest, so listing takes no lock.

/** A short part whose table is in events.event. Its times are those of its partition. */
export interface AttachedPart extends TimeSpan {
  readonly id: number;
  readonly pattern: string;
  /** The name of its partition. */
  readonly partition: string;
  /** The start of each day that has a table, oldest first. */
  readonly days: readonly number[];
}

/** SQL: a FROM item with a row for each attached part, which has the columns of consumer.short_part and its `oid` and `partition`. */
const PARTS = `(
  select id, pattern, partitions.starts, partitions.ends, pg_class.oid, partitions.name as partition
  from ${PARTITIONS} join pg_inherits on inhparent = partitions.oid join pg_class on pg_class.oid = inhrelid
  join consumer.short_part on relname = 'event_short_' || id
) as part`;

/** SQL: a FROM item with the `oid` of each table in `part`, and its `day`, which is null for the late table. */
const TABLES_OF_PART = `(
  select inhrelid as oid, to_date(substring(relname from '[0-9]{4}_[0-9]{2}_[0-9]{2}$'), 'YYYY_MM_DD')::timestamp at time zone 'UTC' as day
  from pg_inherits join pg_class on pg_class.oid = inhrelid where inhparent = part.oid offset 0
) as leaf`;

const LIST = `
select id, pattern, partition, ${millisSql("starts")} as from, ${millisSql("ends")} as before,
  array(select ${millisSql("day")} from ${TABLES_OF_PART} where day is not null order by day) as days
from ${PARTS} order by starts, id`;

/** Lists the attached parts, oldest first. */
export async function listAttachedParts(db: Pick<Tx, "query">): Promise<readonly AttachedPart[]> {
  return (await db.query<AttachedPart>({ name: "short.parts", text: LIST })).rows;
}

const MEASURE = `
select pattern, ${millisSql("coalesce(day, starts)")} as from, ${millisSql("coalesce(day, starts) + interval '24 hours'")} as before,
  sum(pg_total_relation_size(leaf.oid))::float8 as bytes
from ${PARTS}, lateral ${TABLES_OF_PART} where pg_relation_size(leaf.oid) > 0 group by 1, 2, 3 order by 2, 1`;

/** Implements `ShortMaintenance.measureDays`. A late table counts towards the first day of its part. */
export function measureShortDays(db: Database): Promise<readonly SizedShortDay[]> {
  return read<SizedShortDay>(db, { text: MEASURE });
}
