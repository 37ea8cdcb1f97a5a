import { NEXT_SEQUENCE } from "./record-sql.ts";
import { DESCRIBE_CHANGE_SQL, FIXED_FORMATS } from "./row-sql.ts";
import { SAFE_SEARCH_PATH } from "./sql-parts.ts";
import { hasPermit, permitOf, SETTING, SETTINGS_IN_VERSION_1 } from "./watches-sql.ts";

/** The setting in which `weir_convert` leaves a change for `weir_watch`, and the label that says which change it is. */
const CHANGE_SETTING = "'weir.change_' || pg_trigger_depth()";
const LABEL = "concat(tg_relid, tg_op, old.ctid, new.ctid)";

/** Creates a trigger function that records a change with the rights of the outbox's owner, so it runs no user's code. */
function recorder(name: string, firstStatements = ""): string {
  return `create or replace function weir.${name}() returns trigger language plpgsql security definer
${SAFE_SEARCH_PATH} as $function$
declare
  settings text[] := tg_argv[:];
  handed text[];
  change text[];
begin${firstStatements}
  if tg_nargs > ${SETTINGS_IN_VERSION_1} then
    handed := nullif(current_setting(${CHANGE_SETTING}, true), '');
  end if;
  if handed[1] = ${LABEL} then
    change := nullif(handed[2:], '{}');
    handed := nullif(set_config(${CHANGE_SETTING}, '', true), '');
  else
    change := weir.describe_change(tg_relid, tg_op, old, new, settings, use_casts => false);
  end if;
  if change is not null then
    perform weir.record_row(tg_relid,
      case tg_op when 'INSERT' then 'created' when 'UPDATE' then 'updated' else 'deleted' end, settings, change);
  end if;
  if pg_trigger_depth() > 1 or age(old.xmin) <= 0 or current_setting('weir.has_notes', true) = 'on' then
    -- Without xmax, nothing has replaced the new version. A note about its address would be from before a TRUNCATE.
    perform weir.restore_order(
      tg_relid, tg_op, old.ctid, old.xmin, case when new.xmax <> '0' then new.ctid end, settings, change);
  end if;
  return null;
end
$function$;`;
}

const REQUIRE_PERMIT = `
  if not exists (select from pg_partition_ancestors(tg_relid) parent where ${hasPermit("parent.relid", "settings")})
    and not weir.has_new_permit(tg_relid, settings) then
    raise exception 'The trigger % on % was not created by weir.watch_table.', tg_name, tg_relid::regclass
      using errcode = 'insufficient_privilege', hint = 'Call weir.watch_table for the partitioned table, or drop the trigger.';
  end if;`;

/** Creates the trigger functions of watched tables. docs/internals/decisions/outbox.md explains how they divide the work. */
export const CHANGE_FUNCTIONS_SQL: string = `
-- Converts a row with the rights of whoever wrote it, because that can call user-defined casts.
create or replace function weir.convert_change() returns trigger language plpgsql ${FIXED_FORMATS}
as $function$
declare
  tbl regclass := tg_relid;
  operation text := tg_op;
  settings text[] := tg_argv[:];
  use_casts boolean := true;
  change text[];
begin
${DESCRIBE_CHANGE_SQL}
perform set_config(${CHANGE_SETTING}, (${LABEL} || change)::text, true);
return null;
end
$function$;

-- Returns the subject, partition key and payload of a row's event, or null if it needs none.
create or replace function weir.describe_change(
  tbl regclass, operation text, old anyelement, new anyelement, settings text[], use_casts boolean, out change text[]
) language plpgsql ${FIXED_FORMATS}
as $function$
${DESCRIBE_CHANGE_SQL}
$function$;

-- The extensions that tell which table and transaction an event comes from.
create or replace function weir.change_extensions(tbl regclass) returns jsonb language plpgsql stable as $function$
begin
  return jsonb_build_object('txid', pg_current_xact_id()::text,
    'dbtable', regexp_replace(coalesce(pg_partition_root(tbl), tbl)::text, '[[:cntrl:]]', ' ', 'g'));
end
$function$;

-- Records the event that describe_change has described, and returns its name.
create or replace function weir.record_row(tbl regclass, kind text, settings text[], change text[]) returns text
language plpgsql as $function$
declare
  given text := nullif(current_setting('weir.extensions', true), '');
  extensions jsonb := '{}';
  problem text;
begin
  if given is not null then
    begin
      problem := weir.extensions_problem(given::jsonb);
    exception when data_exception then
      problem := 'it is not JSON';
    end;
    if problem is null then
      extensions := given;
    else
      perform weir.report_problem('The setting weir.extensions is invalid: ' || problem, 'It is ignored.');
    end if;
  end if;
  return weir.record_event_bytes(
    ${SETTING.typePrefix} || '.' || kind, ${SETTING.source}, convert_to(change[3], 'UTF8'), 'application/json', nullif(change[1], ''),
    extensions => jsonb_strip_nulls(extensions || weir.change_extensions(tbl)
      || jsonb_build_object('partitionkey', nullif(change[2], ''), 'sequence', ${NEXT_SEQUENCE})));
end
$function$;

-- Whether one of a partition's parents has a permit that is newer than this transaction's snapshot.
create or replace function weir.has_new_permit(tbl regclass, settings text[]) returns boolean language plpgsql
as $function$
declare
  parent regclass;
  permit oid;
begin
  for parent in select pg_partition_ancestors(tbl) loop
    begin
      select objid into permit from pg_get_object_address('trigger',
        (pg_identify_object_as_address('pg_class'::regclass, parent, 0)).object_names || 'weir_permit'::text, '{}');
      if pg_get_triggerdef(permit) like '% FUNCTION weir.record_change(''' || ${permitOf("settings")} || ''')' then
        return true;
      end if;
    exception when undefined_object or insufficient_privilege then
      continue;
    end;
  end loop;
  return false;
end
$function$;

-- Only roles that may watch tables can put this function in a trigger.
${recorder("record_change")}

-- Adding a partition copies its parent's row triggers, which takes the right to execute their functions. So every role
-- has that right here, and the function works only where weir.watch_table has left a permit.
${recorder("record_partition_change", REQUIRE_PERMIT)}
`;
