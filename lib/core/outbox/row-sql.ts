import { HAS_NUMBERS_SQL, MAYBE_RENAMED_SQL, RENAMED_SQL } from "./excepted-sql.ts";
import { literal, SAFE_SEARCH_PATH } from "./sql-parts.ts";
import { SETTING } from "./watches-sql.ts";

/** The clauses of a function that turns rows into text. A key must give the same subject in every session. */
export const FIXED_FORMATS: string = `${SAFE_SEARCH_PATH}
set timezone = 'UTC' set datestyle = 'ISO' set intervalstyle = 'iso_8601' set extra_float_digits = 1
set bytea_output = 'hex'`;

/** The lowest object id of a type that is not built into PostgreSQL. Only such a type can have a cast to json. */
export const FIRST_USER_OID = 16_384;

/** A query for the names of the primary key columns of the table `tbl`, as an array in key order, or null. */
export const KEY_COLUMNS_QUERY = `select array_agg(a.attname::text order by k.place)
    from pg_catalog.pg_constraint c, unnest(c.conkey) with ordinality k (attnum, place), pg_catalog.pg_attribute a
    where c.conrelid = tbl and c.contype = 'p' and a.attrelid = tbl and a.attnum = k.attnum`;

/**
 * Converts a value to jsonb and runs no user's code, because output functions are written in C. The type is tested at
 * run time, since a transaction's snapshot of the catalog can be out of date. COALESCE gives a domain's base type.
 */
const withoutCasts = (value: string): string => `case
  when pg_typeof(coalesce(${value}, null))::oid < ${FIRST_USER_OID} then to_jsonb(${value})
  when num_nulls(${value}) = 1 then null
  when pg_typeof(${value})::text like '%%[]' then to_jsonb(concat(${value})::text[])
  else to_jsonb(concat(${value})) end`;

/** Sets `old_row` and `new_row` to some columns of the rows, without touching the others. */
const convertColumns = (names: string): string => `execute (
        select format(
          'select jsonb_object_agg(name, a), jsonb_object_agg(name, b) from (values %s) v (name, a, b)',
          string_agg(format(column_format, name), ', '))
        from unnest(${names}) name
      ) into old_row, new_row using old, new;`;

/**
 * A PL/pgSQL block that sets `change` to the subject, partition key and payload of a row's event, or leaves it null if
 * nothing that is watched has changed. It reads `tbl`, `operation`, `old`, `new`, `settings` and `use_casts`. It names
 * nothing in the schema weir, because it also runs as writers that have no access to it.
 */
export const DESCRIBE_CHANGE_SQL: string = `declare
  key_columns text[] := ${SETTING.primaryKey};
  watched text[] := ${SETTING.watchedColumns};
  excepted text[] := coalesce(${SETTING.exceptedColumns}, '{}');
  key_column text := nullif(${SETTING.keyColumn}, '');
  named text[] := array_remove(case when excepted = '{}' then watched else excepted end || key_column, null);
  column_format text := case when use_casts then '(%1$L, to_jsonb(($1).%1$I), to_jsonb(($2).%1$I))'
    else ${literal(`(%1$L, ${withoutCasts("($1).%1$I")}, ${withoutCasts("($2).%1$I")})`)} end;
  all_columns jsonb;
  hidden text[] := '{}';
  renamed text[] := '{}';
  needed text[];
  is_readable boolean := true;
  is_unchanged boolean;
  old_row jsonb;
  new_row jsonb;
  old_key jsonb := '{}';
  new_key jsonb := '{}';
  key_name text;
  subject text;
  partition_key text;
  key_change jsonb := '{}';
  payload text;
begin
  if use_casts then
    begin
      old_row := to_jsonb(old);
      new_row := to_jsonb(new);
      all_columns := coalesce(new_row, old_row);
    exception when others then
      -- The column at fault may not be watched.
      old_row := null;
    end;
  end if;
  if all_columns is null then
    -- These functions see today's columns, whatever the transaction's snapshot. A missing column would be a function call.
    select jsonb_object_agg((pg_identify_object_as_address('pg_class'::regclass, tbl, attnum)).object_names[3], true)
    into all_columns
    from pg_attribute where attrelid = tbl and attnum > 0 and has_column_privilege(tbl, attnum, 'select') is not null;
  end if;

  if not jsonb_exists_all(all_columns, key_columns) then
    key_columns := array(
      select name from unnest((${KEY_COLUMNS_QUERY})) name where jsonb_exists(all_columns, name));
  end if;
  if not jsonb_exists_all(all_columns, named) and current_setting('weir.warned', true) is distinct from tbl::text then
    perform set_config('weir.warned', tbl::text, true);
    raise warning 'Table % no longer has a column that its watch names: %.', tbl,
      (select string_agg(quote_ident(name), ', ') from unnest(named) name where not jsonb_exists(all_columns, name))
      using hint = 'Call weir.watch_table again with the current names.';
  end if;
  if excepted <> '{}' then
    if ${HAS_NUMBERS_SQL} then
      renamed := ${RENAMED_SQL};
    elsif all_columns - watched - excepted <> '{}' then
      renamed := ${MAYBE_RENAMED_SQL};
      if renamed <> '{}' and current_setting('weir.warned', true) is distinct from tbl::text then
        perform set_config('weir.warned', tbl::text, true);
        raise warning 'Events of table % leave out what may be excepted columns under new names: %.', tbl,
          array_to_string(renamed, ', ') using hint = 'Call weir.watch_table again with the current names.';
      end if;
    end if;
  end if;
  if not jsonb_exists(all_columns, key_column) or key_column = any (renamed) then
    key_column := null;
  end if;
  -- An excepted column that is gone may have been renamed. Then only the columns that the watch began with are safe.
  if excepted <> '{}' and jsonb_exists_all(all_columns, excepted) then
    hidden := excepted;
  elsif watched <> '{}' then
    hidden := array(select jsonb_object_keys(all_columns - watched));
  end if;
  hidden := hidden || renamed;

  if old_row is null and new_row is null then
    needed := array(select jsonb_object_keys(all_columns - hidden)) || key_columns;
    begin
      ${convertColumns("array_remove(needed || key_column, null)")}
    exception when others then
      -- The row exceeds the limits of jsonb or has a value that jsonb cannot hold. That must not fail the write.
      is_readable := false;
      execute (
        select format('select record_image_eq(row(%s), row(%s))',
          string_agg(format('($1).%I', name), ', '), string_agg(format('($2).%I', name), ', '))
        from unnest(needed) name
      ) into is_unchanged using old, new;
      if key_columns <> '{}' then
        ${convertColumns("array_remove(key_columns || key_column, null)")}
      end if;
    end;
    old_row := case when operation <> 'INSERT' then old_row end;
    new_row := case when operation <> 'DELETE' then new_row end;
  end if;

  foreach key_name in array key_columns loop
    old_key := old_key || jsonb_build_object(key_name, coalesce(old_row, new_row) -> key_name);
    new_key := new_key || jsonb_build_object(key_name, coalesce(new_row, old_row) -> key_name);
  end loop;
  if old_key <> new_key then
    key_change := jsonb_build_object('old_key', old_key);
  end if;
  subject := new_key ->> key_columns[1];
  if cardinality(key_columns) > 1 or subject = '' or subject ~ '[[:cntrl:]]' then
    select '[' || string_agg((new_key -> name)::text, ',' order by place) || ']' into subject
    from unnest(key_columns) with ordinality k (name, place);
  end if;
  partition_key := coalesce(new_row, old_row) ->> key_column;
  if partition_key ~ '[[:cntrl:]]' then
    partition_key := to_jsonb(partition_key);
  end if;

  old_row := old_row - hidden;
  new_row := new_row - hidden;
  if operation <> 'UPDATE' or old_key <> new_key or not coalesce(is_unchanged, old_row = new_row) then
    if operation = 'UPDATE' and ${SETTING.changesOnly}::boolean then
      hidden := array(select key from jsonb_each(new_row - key_columns) where value = old_row -> key);
      old_row := old_row - hidden;
      new_row := new_row - hidden;
    end if;
    begin
      payload := jsonb_build_object('old', old_row, 'new', new_row) || key_change;
      is_readable := is_readable and length(convert_to(payload, 'UTF8')) <= ${SETTING.maxBytes}::integer;
    exception when others then
      is_readable := false;
    end;
    if not is_readable then
      payload := jsonb_build_object('key', new_key, 'truncated', true) || key_change;
    end if;
    -- Without nulls, which array_nulls = off would read as text.
    change := array[coalesce(subject, ''), coalesce(partition_key, ''), payload];
  end if;
end;`;
