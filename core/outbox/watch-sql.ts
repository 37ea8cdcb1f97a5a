/** Creates `weir.watch_table`, `weir.unwatch_table` and the trigger function behind them. */
export const WATCH_FUNCTIONS_SQL: string = `
-- The names of a table's primary key columns, in key order, or null if it has no primary key.
create or replace function weir.key_columns(tbl regclass) returns text[] language sql stable as $function$
  select array_agg(a.attname::text order by k.place)
  from pg_catalog.pg_constraint c, unnest(c.conkey) with ordinality k (attnum, place), pg_catalog.pg_attribute a
  where c.conrelid = tbl and c.contype = 'p' and a.attrelid = tbl and a.attnum = k.attnum
$function$;

-- Arguments: source, type prefix, key columns, watched columns (empty for all), maximum payload size.
create or replace function weir.record_change() returns trigger language plpgsql security definer
set search_path = pg_catalog, pg_temp
-- A key must give the same subject in every session.
set timezone = 'UTC' set datestyle = 'ISO' set intervalstyle = 'iso_8601' set extra_float_digits = 1
set bytea_output = 'hex'
as $function$
declare
  key_columns text[] := tg_argv[2];
  watched text[] := tg_argv[3];
  old_row jsonb;
  new_row jsonb;
  key_row jsonb;
  payload bytea;
  subject text;
begin
  begin
    old_row := to_jsonb(old);
    new_row := to_jsonb(new);
    key_row := coalesce(new_row, old_row);
    if watched <> '{}' then
      select old_row - unwatched, new_row - unwatched into old_row, new_row
      from (select array(select name from jsonb_object_keys(key_row) name where name <> all (watched))) u (unwatched);
    end if;
    if old_row = new_row then
      return null;
    end if;
    payload := convert_to(jsonb_build_object('old', old_row, 'new', new_row)::text, 'UTF8');
  exception when others then
    -- The row exceeds the limits of jsonb or has a value that jsonb cannot hold. That must not fail the write.
    key_row := null;
  end;

  -- The key is also read from the catalog if one of its columns has been renamed or dropped.
  if (key_row ?& key_columns) is not true then
    key_columns := coalesce(weir.key_columns(tg_relid), '{}');
    execute (
      select format('select jsonb_build_object(%s)', string_agg(format('%L, ($1).%I', name, name), ', '))
      from unnest(key_columns) name
    ) into key_row using case when tg_op = 'DELETE' then old else new end;
  end if;

  subject := key_row ->> key_columns[1];
  if cardinality(key_columns) > 1 or subject = '' or subject ~ '[[:cntrl:]]' then
    select '[' || string_agg((key_row -> name)::text, ',' order by place) || ']' into subject
    from unnest(key_columns) with ordinality k (name, place);
  end if;

  if payload is null or length(payload) > tg_argv[4]::integer then
    select convert_to(jsonb_build_object('key', jsonb_object_agg(name, key_row -> name), 'truncated', true)::text, 'UTF8')
    into payload from unnest(key_columns) name;
  end if;

  perform weir.record_event_bytes(
    tg_argv[1] || case tg_op when 'INSERT' then '.created' when 'UPDATE' then '.updated' else '.deleted' end,
    tg_argv[0], payload, 'application/json', subject);
  return null;
end
$function$;

-- Records an event for every inserted, updated and deleted row. Calling it again replaces the table's settings.
create or replace function weir.watch_table(
  tbl regclass, source text, type_prefix text, columns text[] default null, max_bytes integer default 1000000
) returns void language plpgsql set search_path = pg_catalog, pg_temp as $function$
declare
  unknown_column text;
begin
  if (tbl is not null and source <> '' and type_prefix <> '' and max_bytes >= 0) is not true then
    raise exception 'weir.watch_table needs a table, a source, a type prefix and a max_bytes of 0 or more.'
      using errcode = 'invalid_parameter_value';
  end if;
  if tbl in ('weir.outbox'::regclass, 'weir.poisoned'::regclass, 'weir.published'::regclass, 'weir.relays'::regclass) then
    raise exception 'The outbox cannot watch its own table %.', tbl using errcode = 'invalid_parameter_value';
  end if;
  if weir.key_columns(tbl) is null then
    raise exception 'Table % has no primary key. Add one: it becomes the subject of the events.', tbl
      using errcode = 'invalid_parameter_value';
  end if;
  if columns = '{}' then
    raise exception 'columns is empty. Name at least one column, or omit it to publish every column.'
      using errcode = 'invalid_parameter_value';
  end if;
  select name into unknown_column from unnest(columns) name
  where not exists (select from pg_attribute where attrelid = tbl and attname = name and attnum > 0 and not attisdropped);
  if found then
    raise exception 'Table % has no column %.', tbl, quote_nullable(unknown_column) using errcode = 'undefined_column';
  end if;
  execute format(
    'create or replace trigger weir_watch after insert or update or delete on %s for each row '
    'execute function weir.record_change(%L, %L, %L, %L, %L)',
    tbl, source, type_prefix, weir.key_columns(tbl), coalesce(columns, '{}'), max_bytes);
end
$function$;

-- Stops recording a table's changes. Does nothing if the table is not watched.
create or replace function weir.unwatch_table(tbl regclass) returns void language plpgsql
set search_path = pg_catalog, pg_temp as $function$
begin
  execute format('drop trigger if exists weir_watch on %s', tbl);
end
$function$;
`;
