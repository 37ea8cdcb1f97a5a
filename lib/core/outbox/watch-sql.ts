import { HAS_NUMBERS_SQL, MAYBE_RENAMED_SQL, numbersOf, RENAMED_SQL } from "./excepted-sql.ts";
import { KEY_COLUMNS_QUERY } from "./row-sql.ts";
import { SAFE_SEARCH_PATH, withBriefLocks } from "./sql-parts.ts";
import { permitOf, SETTING, SETTINGS_IN_VERSION_1, WATCHES_QUERY } from "./watches-sql.ts";

/** Creates `weir.watch_table` and `weir.unwatch_table`. */
export const WATCH_FUNCTIONS_SQL: string = `
-- The names of a table's primary key columns, in key order, or null if it has no primary key.
create or replace function weir.key_columns(tbl regclass) returns text[] language sql stable as $function$
  ${KEY_COLUMNS_QUERY}
$function$;

-- Creates or replaces the triggers of a watch. They fire in the order of their names.
create or replace function weir.create_watch_triggers(tbl regclass, settings text[]) returns void language plpgsql
${SAFE_SEARCH_PATH} as $function$
declare
  is_partitioned boolean := (select relkind = 'p' from pg_class where oid = tbl);
  arguments text := array_to_string(array(select quote_literal(setting) from unnest(settings) setting), ', ');
  row_trigger text := 'create or replace trigger %s after insert or update or delete on %s for each row execute function weir.%s(%s)';
begin
  if is_partitioned then
    execute format(
      'create or replace trigger weir_permit after truncate on %s when (false) execute function weir.record_change(%L)',
      tbl, ${permitOf("settings")});
  end if;
  execute format(row_trigger, 'weir_convert', tbl, 'convert_change', arguments);
  execute format(row_trigger, 'weir_watch', tbl,
    case when is_partitioned then 'record_partition_change' else 'record_change' end, arguments);
end
$function$;

-- Records an event for every inserted, updated and deleted row. Calling it again replaces the table's settings.
create or replace function weir.watch_table(
  tbl regclass, source text, type_prefix text, columns text[] default null, max_bytes integer default 1000000,
  except_columns text[] default null, key_column text default null, changes_only boolean default false
) returns void language plpgsql ${SAFE_SEARCH_PATH} as $function$
declare
  existing text[] := array(select attname from pg_attribute where attrelid = tbl and attnum > 0 and not attisdropped);
  key_columns text[] := weir.key_columns(tbl);
  settings text[] := (select watch_settings from (${WATCHES_QUERY}) watches where watched_table = tbl limit 1);
  unknown_column text;
  exposed text;
  problem text := case
    when (tbl is not null and source <> '' and type_prefix <> '' and max_bytes >= 0) is not true
      then 'weir.watch_table needs a table, a source, a type prefix and a max_bytes of 0 or more.'
    when tbl in ('weir.outbox'::regclass, 'weir.poisoned'::regclass, 'weir.published'::regclass, 'weir.relays'::regclass)
      then format('The outbox cannot watch its own table %s.', tbl)
    when key_columns is null
      then format('Table %s has no primary key. Add one: it becomes the subject of the events.', tbl)
    when columns = '{}' then 'columns is empty. Name at least one column, or omit it to publish every column.'
    when array_ndims(columns) > 1 or array_ndims(except_columns) > 1
      then 'columns and except_columns must be one-dimensional arrays, such as {status,total}.'
    when columns is not null and except_columns <> '{}' then 'Give columns or except_columns, but not both.'
    when except_columns && (key_columns || key_column)
      then 'except_columns cannot hide the primary key or key_column, because every event has them as attributes.'
    else 'The events could never be published: ' || coalesce(
      weir.attribute_problem('source', source), weir.attribute_problem('type', type_prefix || '.snapshot')) || '.'
  end;
begin
  if problem is not null then
    raise exception '%', problem using errcode = 'invalid_parameter_value';
  end if;
  select name into unknown_column from unnest(columns || except_columns || array_remove(array[key_column], null)) name
  where (name = any (existing)) is not true;
  if found then
    raise exception 'Table % has no column %.', tbl, quote_nullable(unknown_column) using errcode = 'undefined_column';
  end if;
  -- A script that repeats its call after a rename must not publish the renamed column.
  if except_columns && ${SETTING.exceptedColumns}::text[] then
    select string_agg(quote_ident(name), ', ') into exposed
    from unnest(case when ${HAS_NUMBERS_SQL} then ${RENAMED_SQL} else ${MAYBE_RENAMED_SQL} end) name
    where name <> all (except_columns);
    if exposed is not null then
      raise exception 'This would publish what may be excepted columns of % under new names: %.', tbl, exposed
        using errcode = 'invalid_parameter_value',
          hint = 'Add them to except_columns. To publish one, then call weir.watch_table once more without it.';
    end if;
  end if;
  if except_columns <> '{}' then
    columns := array(select name from unnest(existing) name where name <> all (except_columns));
  end if;
  ${withBriefLocks(`perform weir.create_watch_triggers(tbl, array[
          source, type_prefix, key_columns::text, coalesce(columns, '{}')::text, max_bytes::text,
          coalesce(except_columns, '{}')::text, coalesce(key_column, ''), (changes_only is true)::text]
          || case when except_columns <> '{}' then array[${numbersOf("except_columns")}] end);`)}
end
$function$;

-- Stops recording a table's changes. Does nothing if the table is not watched.
create or replace function weir.unwatch_table(tbl regclass) returns void language plpgsql
${SAFE_SEARCH_PATH} set client_min_messages = warning as $function$
begin
  ${withBriefLocks(`execute format(
          'drop trigger if exists weir_watch on %1$s; drop trigger if exists weir_convert on %1$s; '
          'drop trigger if exists weir_permit on %1$s', tbl);`)}
end
$function$;
`;

/**
 * PL/pgSQL statements that give the watches of schema version 1 their current triggers. They need the variables `watch
 * record` and `last_table regclass`. A watch stays as it is if this role may not replace its trigger, or if that would
 * undo someone's ALTER TRIGGER or ALTER TABLE. It then converts rows without casts.
 */
export const UPGRADE_WATCHES_SQL: string = `for watch in
          select * from (${WATCHES_QUERY}) watches
          where cardinality(watch_settings) = ${SETTINGS_IN_VERSION_1}
          -- The table that ended the last attempt goes first, when no writer of it can be waiting for the others.
          order by watched_table = last_table desc
        loop
          last_table := watch.watched_table;
          begin
            if watch.trigger_name <> 'weir_watch' or exists (
              select from pg_trigger where tgname = 'weir_watch' and tgenabled <> 'O'
                and (tgrelid = last_table or tgrelid in (select relid from pg_partition_tree(last_table)))
            ) then
              raise exception 'it has been renamed, disabled or enabled for replicas';
            end if;
            perform weir.create_watch_triggers(last_table, watch.watch_settings || array['{}', '', 'false']);
          exception when insufficient_privilege or raise_exception then
            raise warning 'The trigger on % was not replaced: %.', last_table, sqlerrm
              using hint = 'Its changes are still recorded, but without casts to json. Call weir.watch_table for it again.';
          end;
        end loop;`;
