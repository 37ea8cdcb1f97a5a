import { SETTING } from "./watches-sql.ts";

// Finds the columns that a watch excepts, after they have been renamed. Take a table that excepts `password`:
//
//   column number   1    2          3       4
//   when watched    id   password   email
//   now             id   old_hash   email   password
//
// `old_hash` must not be published. A column keeps its number for as long as its table exists, so the watch stores the number
// 2, and looks up that column's current name.
//
// A table that is loaded from a dump numbers its columns anew. The stored numbers then no longer apply, and the watch goes by
// the order of the columns instead: a new column comes after all others, so `old_hash` is not new, and may be an excepted one.
//
// Each expression here reads the PL/pgSQL variables `tbl` and `settings`.

/** An array of the table's oid, the transaction that created the table, and then the excepted columns' numbers. */
const STORED = `(${SETTING.exceptedNumbers}::bigint[])`;
const STORED_TABLE = `${STORED}[1]::oid`;
const STORED_CREATION = `${STORED}[2]::text`;
const STORED_NUMBERS = `${STORED}[3:]`;

const EXCEPTED_NAMES = `${SETTING.exceptedColumns}::text[]`;
const PUBLISHED_NAMES = `${SETTING.watchedColumns}::text[]`;
const KNOWN_NAMES = `${PUBLISHED_NAMES} || ${EXCEPTED_NAMES}`;

/** Every table has this system column, and it never changes. So the `xmin` of its row is the transaction that created the table. */
const IS_CTID = "attnum = -1";
/** No column has a higher number. */
const MAX_NUMBER = 32767;

/** The partitioned table at the top of a partition's tree, or else the table itself. */
function rootOf(table: string): string {
  return `coalesce(pg_partition_root(${table}), ${table})`;
}

/** A column's current name, or null if it has been dropped. Unlike pg_attribute, these functions ignore the transaction's snapshot. */
function nameOf(table: string, number: string): string {
  return `case when has_column_privilege(${table}, ${number}, 'select') is not null
    then (pg_identify_object_as_address('pg_class'::regclass, ${table}, ${number})).object_names[3] end`;
}

/** The SQL for the setting `exceptedNumbers`, given the names of the excepted columns. */
export function numbersOf(names: string): string {
  return `(array(select unnest(array[attrelid::bigint, xmin::text::bigint]) from pg_attribute where attrelid = tbl and ${IS_CTID})
    || array(select attnum::bigint from pg_attribute where attrelid = tbl and attname = any (${names})))::text`;
}

/** The SQL for whether the stored numbers apply to this table. The oid alone cannot tell, because it can recur in another cluster. */
export const HAS_NUMBERS_SQL: string = `exists (
    select from pg_attribute
    where attrelid = ${STORED_TABLE} and ${IS_CTID} and xmin::text = ${STORED_CREATION}
      and ${rootOf("attrelid::regclass")} = ${rootOf("tbl")})`;

/** The SQL for the new names of the excepted columns, if the stored numbers apply. */
export const RENAMED_SQL: string = `array(
    select name from (select ${nameOf(STORED_TABLE, "n::smallint")} as name from unnest(${STORED_NUMBERS}) n) names
    where name <> all (${EXCEPTED_NAMES}))`;

/** The number of the last column with an excepted name. If one of those names is missing, its column may be anywhere. */
const LAST_EXCEPTED = `select case when array_agg(name) @> ${EXCEPTED_NAMES} then max(attnum) else ${MAX_NUMBER} end as last_excepted
      from present where name = any (${EXCEPTED_NAMES})`;

/** A table has more columns than its watch knows only if some were added, so an excepted name beyond them is on a new column. */
const HAS_NAME_MOVED = `last_excepted > cardinality(${KNOWN_NAMES})`;

/**
 * The SQL for the names of the columns that may be renamed excepted ones, if no stored numbers apply. They are the columns
 * with unknown names that come before the last excepted name. A watch that never stored numbers suspects them only if an
 * excepted name is missing or has moved to a new column.
 */
export const MAYBE_RENAMED_SQL: string = `array(
    with present as materialized (
      select attnum, ${nameOf("attrelid", "attnum")} as name from pg_attribute where attrelid = ${rootOf("tbl")} and attnum > 0
    )
    select name from present, (
      ${LAST_EXCEPTED}
    ) bound
    where name <> all (${KNOWN_NAMES}) and attnum < last_excepted
      and (${SETTING.exceptedNumbers} is not null or ${HAS_NAME_MOVED}))`;
