// Finds the columns that a watch excepts, after they have been renamed. A column keeps its number for as long as its table
// exists, but a table that is loaded from a dump numbers its columns anew. So setting 9 of a watch has the table's oid, the
// transaction that created it, and then the numbers. Each expression reads the variables `tbl` and `settings`.

const NUMBERS = "(settings[9]::bigint[])";
const EXCEPTED = "settings[6]::text[]";
const PUBLISHED = "settings[4]::text[]";

const rootOf = (table: string): string => `coalesce(pg_partition_root(${table}), ${table})`;

/** A column's current name, whatever the transaction's snapshot, or null if it has been dropped. */
const nameOf = (table: string, number: string): string =>
  `case when has_column_privilege(${table}, ${number}, 'select') is not null
    then (pg_identify_object_as_address('pg_class'::regclass, ${table}, ${number})).object_names[3] end`;

/** The SQL for setting 9, given the names of the excepted columns. */
export function numbersOf(names: string): string {
  return `(array(select unnest(array[attrelid::bigint, xmin::text::bigint]) from pg_attribute where attrelid = tbl and attnum = -1)
    || array(select attnum::bigint from pg_attribute where attrelid = tbl and attname = any (${names})))::text`;
}

/** The SQL for whether the watch has numbers that apply to this table. An oid alone can recur in another cluster. */
export const HAS_NUMBERS_SQL: string = `exists (
    select from pg_attribute
    where attrelid = ${NUMBERS}[1]::oid and attnum = -1 and xmin::text = ${NUMBERS}[2]::text
      and ${rootOf("attrelid::regclass")} = ${rootOf("tbl")})`;

/** The SQL for the new names of excepted columns, if the watch has numbers. */
export const RENAMED_SQL: string = `array(
    select name from (select ${nameOf(`${NUMBERS}[1]::oid`, "n::smallint")} as name from unnest(${NUMBERS}[3:]) n) names
    where name <> all (${EXCEPTED}))`;

/**
 * Without numbers, the SQL for the columns that may be excepted ones. A new column comes after all others, so an unknown name
 * before an excepted name is not new. A watch that never had numbers keeps publishing it if no excepted name is on a new column.
 */
export const MAYBE_RENAMED_SQL: string = `array(
    with present as materialized (
      select attnum, ${nameOf("attrelid", "attnum")} as name from pg_attribute where attrelid = ${rootOf("tbl")} and attnum > 0
    )
    select name from present, (
      select case when array_agg(name) @> ${EXCEPTED} then max(attnum) else 32767 end as last_excepted
      from present where name = any (${EXCEPTED})
    ) bound
    where name <> all (${PUBLISHED} || ${EXCEPTED}) and attnum < last_excepted
      and (settings[9] is not null or last_excepted > cardinality(${PUBLISHED} || ${EXCEPTED})))`;
