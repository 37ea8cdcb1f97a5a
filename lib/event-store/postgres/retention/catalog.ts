import { covers } from "#core/retention/sources.ts";
import { type SizedShortDay } from "#core/store/forecast.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { endShortPart } from "#postgres/retention/short-parts.ts";
import { sourceMatches } from "#postgres/retention/sources.ts";

import { dateOf, PARTITIONS } from "../partitions/catalog.ts";

// With a short retention for /api and /devices/*, a table partition is divided by source, and each short part by day:
//
//   event_2027_01
//   ├─ event_long_7                  the long table: all other sources
//   ├─ event_short_7                 /api
//   │  ├─ event_short_7_2027_01_08   a day table
//   │  ├─ event_short_7_2027_01_09
//   │  └─ event_short_7_late         the late table: the days that have no table
//   └─ event_short_8                 /devices/*, divided in the same way
//
// The number is the id of the part's row in consumer.short_part. A table's day is read from its name and not from its bounds,
// so listing the tables takes no lock on them.

/** To attach a table beside a long or late table, PostgreSQL reads all of that one while storing waits. So it may have this size at most. */
export const MAX_READ_BYTES: number = 128 * 1024 * 1024;

/** A short part whose table is in events.event. Its times are those of its partition. */
export interface AttachedPart extends TimeSpan {
  readonly id: number;
  readonly pattern: string;
  /** The name of its partition. */
  readonly partition: string;
  /** Whether some of its time has expired. */
  readonly hasExpiredTime: boolean;
  /** The start of each day that has a table, oldest first. */
  readonly days: readonly number[];
}

/** SQL: a FROM item with a row for each attached part, which has the columns of consumer.short_part and its `oid` and `partition`. */
const PARTS = `(
  select id, pattern, expired_before, partitions.starts, partitions.ends, pg_class.oid, partitions.name as partition
  from ${PARTITIONS} join pg_inherits on inhparent = partitions.oid join pg_class on pg_class.oid = inhrelid
  join consumer.short_part on relname = 'event_short_' || id
) as part`;

/** SQL: a FROM item with the `oid` of each table in `part`, and its `day`, which is null for the late table. */
const TABLES_OF_PART = `(
  select inhrelid as oid, to_date(substring(relname from '[0-9]{4}_[0-9]{2}_[0-9]{2}$'), 'YYYY_MM_DD')::timestamp at time zone 'UTC' as day
  from pg_inherits join pg_class on pg_class.oid = inhrelid where inhparent = part.oid offset 0
) as leaf`;

const LIST = `
select id, pattern, partition, expired_before is not null as "hasExpiredTime",
  ${millisSql("starts")} as from, ${millisSql("ends")} as before,
  array(select ${millisSql("day")} from ${TABLES_OF_PART} where day is not null order by day) as days
from ${PARTS} order by starts, id`;

/**
 * Lists the attached parts, oldest first.
 *
 * @param coveredBy Lists only the parts all of whose sources match one of these patterns. Default: every part.
 */
export async function listAttachedParts(
  db: Pick<Tx, "query">,
  coveredBy?: readonly string[],
): Promise<readonly AttachedPart[]> {
  const { rows } = await db.query<AttachedPart>({ name: "short.parts", text: LIST });
  return rows.filter(({ pattern }) => coveredBy?.some((each) => covers(each, pattern)) ?? true);
}

/** The name of a part's table, without the schema. Like the next two, it is safe to interpolate into SQL. */
export function partTable({ id }: Pick<AttachedPart, "id">): string {
  return `event_short_${id}`;
}

/** The name of a part's late table. */
export function lateTable(part: Pick<AttachedPart, "id">): string {
  return `${partTable(part)}_late`;
}

/** The name of a part's table for the day of a time. */
export function dayTable(part: Pick<AttachedPart, "id">, time: number): string {
  return `${partTable(part)}_${dateOf(time)}`;
}

/** Whether a table in the schema `events` has an event of one of some source patterns, or of any source. */
export async function hasEvents(
  db: Pick<Tx, "query">,
  table: string,
  sources?: readonly string[],
): Promise<boolean> {
  const text = `select from events.${table} where ${sourceMatches(sources)} limit 1`;
  return (await db.query({ text })).rowCount === 1;
}

const TABLES = `select id, leaf.oid::int8::text as table from ${PARTS}, lateral ${TABLES_OF_PART}`;

/** Maps the `tableoid` of each row in a short part to the part's id. It knows the rows that were stored before the call. */
export async function mapTablesToParts(tx: Tx): Promise<ReadonlyMap<string, number>> {
  const { rows } = await tx.query<{ id: number; table: string }>({ name: "short.tables", text: TABLES });
  return new Map(rows.map(({ table, id }) => [table, id]));
}

/**
 * Ends the parts of a partition at a time, and drops their day tables from then on. `tx` must keep storing out.
 *
 * @throws if one of those tables has an event.
 */
export async function endPartsAt(tx: Tx, partition: string, end: number): Promise<void> {
  for (const part of await listAttachedParts(tx)) {
    if (part.partition !== partition) continue;
    for (const day of part.days.filter((each) => each >= end)) {
      const table = dayTable(part, day);
      if (await hasEvents(tx, table))
        throw new Error(`The table partition cannot end yet, because events.${table} has events.`);
      await tx.query({ text: `drop table events.${table}` });
    }
    await endShortPart(tx, part.id, end);
  }
}

const MEASURE = `
select id, ${millisSql("day")} as day, pg_total_relation_size(leaf.oid)::float8 as bytes
from ${PARTS}, lateral ${TABLES_OF_PART} where pg_relation_size(leaf.oid) > 0`;

/** Implements `ShortMaintenance.measureDays`. The space of a late table is shared equally among the days that have rows in it. */
export async function measureShortDays(db: Database): Promise<readonly SizedShortDay[]> {
  const tables = await read<{ id: number; day: number | null; bytes: number }>(db, { text: MEASURE });
  const sized: SizedShortDay[] = [];
  for (const part of await listAttachedParts(db.pool))
    for (const { day, bytes } of tables.filter(({ id }) => id === part.id)) {
      const days = day === null ? await listLateDays(db, part) : [day];
      for (const from of days)
        sized.push({ pattern: part.pattern, from, before: from + DAY_MS, bytes: bytes / days.length });
    }
  return sized.toSorted((a, b) => a.from - b.from);
}

/** The start of each day that has rows in a part's late table, oldest first. */
async function listLateDays(db: Database, part: AttachedPart): Promise<readonly number[]> {
  const { rows } = await db.pool.query<{ day: number }>({
    text: `select ${millisSql("day")} as day from generate_series($1::timestamptz, $2::timestamptz, '24 hours') as day
      where day <> all($3::timestamptz[]) and exists (
        select from events.event
        where ${sourceMatches([part.pattern])} and occurred_at >= day and occurred_at < day + interval '24 hours' offset 0)
      order by 1`,
    values: [new Date(part.from), new Date(part.before - 1), part.days.map((day) => new Date(day))],
  });
  return rows.map(({ day }) => day);
}
