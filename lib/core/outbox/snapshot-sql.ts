import { FIRST_USER_OID, FIXED_FORMATS } from "./row-sql.ts";
import { BRIEF_LOCK_TIMEOUT, DURABLE_COMMIT } from "./sql-parts.ts";
import { SETTING, WATCHES_QUERY } from "./watches-sql.ts";

/** The most rows in one chunk of a snapshot. Writers wait for a chunk's rows until it commits. */
const MAX_CHUNK_ROWS = 10_000;

/** The SQL for a condition that compares the key with a position, which is a JSON array of text. */
const compareKey = (operator: string, position: string): string => `(
    select format(' and (%s) ${operator} (%s)', key_list, string_agg(quote_literal(value), ', ' order by place))
    from jsonb_array_elements_text(${position}::jsonb) with ordinality v (value, place) having ${position} is not null)`;

/** Creates `weir.snapshot_table`. */
export const SNAPSHOT_SQL: string = `
-- Records {type_prefix}.snapshot for a watched table's next rows. Returns the argument "after" for the next call, or
-- null at the end. Commit after each call, and repeat a call that fails with lock_not_available.
create or replace function weir.snapshot_table(tbl regclass, after text default null, max_rows integer default 1000)
returns text language plpgsql ${FIXED_FORMATS}
-- A policy that hides rows must fail the call, instead of leaving them out.
set row_security = off set lock_timeout = '${BRIEF_LOCK_TIMEOUT}'
as $function$
declare
  settings text[] := (select watch_settings from (${WATCHES_QUERY}) watches where watched_table = tbl limit 1);
  key_columns text[] := weir.key_columns(tbl);
  key_list text;
  key_texts text;
  owner regrole;
  use_casts boolean;
  chunk text;
  needs_cast text;
  edge text[];
  chunk_end text;
  recorded bigint;
begin
  if settings is null or key_columns is null then
    raise exception 'Table % is not watched, or has no primary key. Call weir.watch_table first.', tbl
      using errcode = 'invalid_parameter_value';
  end if;
  if (max_rows between 1 and ${MAX_CHUNK_ROWS}) is not true then
    raise exception 'max_rows must be from 1 to ${MAX_CHUNK_ROWS}.' using errcode = 'invalid_parameter_value';
  end if;
  begin
    if jsonb_array_length(after::jsonb) <> cardinality(key_columns) then
      raise data_exception;
    end if;
  exception when data_exception then
    raise exception 'after must be null, or what the previous call for % returned.', tbl
      using errcode = 'invalid_parameter_value';
  end;
  -- The caller never comes back to this chunk, so a crash must not undo its commit.
  perform ${DURABLE_COMMIT};

  select relowner, format('from %s %s t where true', case relkind when 'r' then 'only' end, tbl) into owner, chunk
  from pg_class where oid = tbl;
  -- The owner chooses the casts, so they may run only with rights that the owner has anyway.
  use_casts := pg_has_role(owner, current_user, 'usage');
  if use_casts then
    -- A key type from an extension has its operators in that extension's schema.
    perform set_config('search_path', 'pg_catalog, ' || string_agg(opcnamespace::regnamespace::text, ', ') || ', pg_temp', true)
    from pg_index, pg_opclass where indrelid = tbl and indisprimary and pg_opclass.oid = any (indclass::oid[]);
  else
    select attname into needs_cast
    from pg_attribute, pg_type own, pg_type base
    where attrelid = tbl and attnum > 0 and own.oid = atttypid
      and case when ${SETTING.exceptedColumns} <> '{}' then attname <> all (${SETTING.exceptedColumns}::text[])
        else ${SETTING.watchedColumns} = '{}' or attname = any (${SETTING.watchedColumns}::text[] || key_columns || ${SETTING.keyColumn}) end
      and base.oid = coalesce(nullif(own.typbasetype, 0), nullif(own.typelem, 0), own.oid) and base.oid >= ${FIRST_USER_OID}
      and (base.typtype <> 'e' or exists (select from pg_cast where castsource = base.oid and casttarget = 'json'::regtype));
    if found then
      raise exception 'Only the owner of % can take its snapshot, because column % has a user-defined type. Connect as %.',
        tbl, quote_ident(needs_cast), owner using errcode = 'insufficient_privilege';
    end if;
  end if;

  select string_agg(format('t.%I', name), ', ' order by place), string_agg(format('concat(t.%I)', name), ', ' order by place)
  into key_list, key_texts from unnest(key_columns) with ordinality k (name, place);
  chunk := concat(chunk, ${compareKey(">", "after")});
  -- The end is found before locking. A locked row can come back with a new key, from which the next chunk would skip rows.
  execute format('select array(select jsonb_build_array(%s)::text %s order by %s offset %s limit 2)',
    key_texts, chunk, key_list, max_rows - 1) into edge;
  chunk_end := case when cardinality(edge) = 2 then edge[1] end;
  chunk := concat(chunk, ${compareKey("<=", "chunk_end")}, ' order by ', key_list, ' for share');

  -- Any waiting is done first, so that no writer waits for a chunk that then times out.
  execute 'select ' || chunk;
  execute format(
    'select count(weir.record_row($1, ''snapshot'', $2, weir.describe_change($1, ''INSERT'', null, locked.r, $2, $3))) '
    'from (select t.*::%s as r %s) locked', tbl, chunk) into recorded using tbl, settings, use_casts;
  -- For the progress that \`weir outbox snapshot\` shows.
  perform set_config('weir.snapshot_rows', recorded::text, true);
  return chunk_end;
end
$function$;
`;
