import { keyHash, sequenceValue } from "./record-sql.ts";
import { INDEX_SCANS_ONLY } from "./sql-parts.ts";
import { ALL_BUCKETS, BUCKETS } from "./tables-sql.ts";
import { SETTING } from "./watches-sql.ts";

/** Notes are spread over this many settings, each of a limited length, so that a note costs the same in a bulk change. */
const NOTE_LISTS = 256;
const MAX_LIST_LENGTH = 32_768;

const NOTE_LIST = `key text := '|' || hashtextextended(name collate "C", 0) || '=';
  setting text := 'weir.notes_' || (hashtext(name collate "C") & ${NOTE_LISTS - 1});
  list text := coalesce(current_setting(setting, true), '');`;

/**
 * Creates `weir.restore_order`. If a statement's trigger or function changes a row again, the second change can be
 * recorded before the first. So it leaves a note about the row version that it replaced, and the change that wrote that
 * version moves the row's later entries behind its own. Nobody else sees these entries before the commit.
 */
export const ORDER_SQL: string = `
-- Keeps a note until the transaction ends. A full list drops its oldest notes.
create or replace function weir.put_note(name text, value text) returns void language plpgsql as $function$
declare
  ${NOTE_LIST}
begin
  perform set_config(setting, left(key || value || '|' || list, ${MAX_LIST_LENGTH}), true),
    set_config('weir.has_notes', 'on', true);
end
$function$;

-- Removes a note and returns its value, or null.
create or replace function weir.take_note(name text) returns text language plpgsql strict as $function$
declare
  ${NOTE_LIST}
  rest text := split_part(list, key, 2);
  value text := split_part(rest, '|', 1);
begin
  if value = rest then
    return null;
  end if;
  perform set_config(setting, replace(list, key || value || '|', ''), true);
  return value;
end
$function$;

-- Called after a change has been recorded, or with a null change if it needed no event.
create or replace function weir.restore_order(
  tbl regclass, operation text, old_version tid, old_writer xid, new_version tid, settings text[], change text[]
) returns void language plpgsql ${INDEX_SCANS_ONLY} as $function$
declare
  file text := concat(tbl::oid, ' ', pg_relation_filenode(tbl), ' ');
  deletions bigint := pg_stat_get_xact_tuples_deleted(tbl);
  -- Only a delete that had happened when an insert was recorded, and is recorded after it, came before that insert.
  reinsertion text := case when deletions > 0 then concat(file, deletions, ' ', change[1]) end;
  later bigint := weir.take_note(case operation when 'DELETE' then reinsertion else file || new_version end);
  own bigint := case when change is not null then currval('weir.outbox_seq') end;
  buckets smallint[] := case when ${SETTING.keyColumn} <> '' then ${ALL_BUCKETS}
    else array[${keyHash("null", SETTING.source, "change[1]")} & ${BUCKETS - 1}] end;
  entry tid;
  number bigint;
begin
  if later < own then
    for entry in
      select ctid from weir.outbox
      where bucket = any (buckets) and seq >= later and seq < own and subject = change[1]
        and extensions @> weir.change_extensions(tbl)
      order by seq
    loop
      number := nextval('weir.outbox_seq');
      update weir.outbox
      set seq = number, occurred_at = clock_timestamp(), extensions = jsonb_set(extensions, '{sequence}', ${sequenceValue("number")})
      where ctid = entry;
    end loop;
  end if;

  if operation = 'INSERT' and reinsertion is not null and pg_trigger_depth() > 1 then
    perform weir.put_note(reinsertion, own::text);
  -- A version that is older than this transaction has no change waiting to be recorded.
  elsif age(old_writer) <= 0 then
    perform weir.put_note(file || old_version, coalesce(own, later, nextval('weir.outbox_seq'))::text);
  end if;
end
$function$;
`;
