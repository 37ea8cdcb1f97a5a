import { RECORD_FUNCTIONS_SQL } from "./record-sql.ts";
import { RELAY_FUNCTIONS_SQL, TABLES_SQL } from "./tables-sql.ts";
import { WATCH_FUNCTIONS_SQL } from "./watch-sql.ts";

const VERSION = 1;

/** The functions that write as the schema's owner, or lead to one that does. Using them takes a grant. */
const RESTRICTED_FUNCTIONS = "weir.record_event, weir.record_event_bytes, weir.record_change";

const ONE_AT_A_TIME = "perform pg_advisory_xact_lock(hashtextextended('weir outbox schema', 0));";

/**
 * Installs or upgrades the outbox schema, `weir`, in PostgreSQL 14 or newer. It is one statement, so it is atomic in
 * any migration tool. Running it again keeps the entries, the grants and the watched tables.
 */
export const OUTBOX_INSTALL_SQL: string = `-- The Weir outbox, schema version ${VERSION}. Safe to run again.
do $install$
declare
  installed integer;
  other_schemas text;
begin
${ONE_AT_A_TIME}

if to_regnamespace('weir') is null then
  -- For a role named weir, "$user" in the search path would make the new schema the default for all its new tables.
  if current_user = 'weir' and current_setting('search_path') like '%$user%' then
    select coalesce(string_agg(quote_ident(name), ', '), 'public') into other_schemas
    from unnest(current_schemas(false)) name where name not like 'pg\\_temp%';
    execute format('alter role weir in database %I set search_path = %s', current_database(), other_schemas);
    perform set_config('search_path', other_schemas, false);
  end if;
  create schema weir;
end if;

if to_regclass('weir.outbox_version') is null then
  create table weir.outbox_version as select 0 as version;
end if;
select version into strict installed from weir.outbox_version;
if installed > ${VERSION} then
  raise exception 'The outbox has schema version %, which is newer than this installer (${VERSION}). Use a newer Weir.', installed;
end if;

if installed < 1 then
${TABLES_SQL}
end if;
${RECORD_FUNCTIONS_SQL}${WATCH_FUNCTIONS_SQL}${RELAY_FUNCTIONS_SQL}
if installed < 1 then
  create trigger notify_relays after insert on weir.outbox for each statement execute function weir.notify_relays();
  revoke execute on function ${RESTRICTED_FUNCTIONS} from public;
end if;

update weir.outbox_version set version = ${VERSION};
end
$install$;
`;

/**
 * Returns a statement that removes the outbox and the triggers on watched tables. Unless `force` is set, it fails and
 * changes nothing while entries are pending or poisoned. The schema stays if it holds other objects.
 */
export function outboxUninstallSql({ force = false }: { readonly force?: boolean } = {}): string {
  return `do $uninstall$
declare
  pending bigint;
  poisoned bigint;
begin
${ONE_AT_A_TIME}
if to_regclass('weir.outbox_version') is null then
  return;
end if;

-- Writers lock a watched table before the outbox, so the same order avoids deadlocks.
drop function weir.record_change cascade;
lock table weir.outbox, weir.poisoned;
select count(*) into pending from weir.outbox;
select count(*) into poisoned from weir.poisoned;
if pending + poisoned > 0 and not ${String(force)} then
  raise exception 'The outbox still has % pending and % poisoned entries, so it was not removed.', pending, poisoned
    using errcode = 'object_in_use', hint = 'Let a relay publish the pending entries, and requeue or discard the poisoned ones.';
end if;

drop table weir.outbox, weir.poisoned, weir.published, weir.relays, weir.outbox_version;
drop sequence weir.outbox_seq;
drop function weir.record_event, weir.record_event_bytes, weir.percent_encode, weir.watch_table, weir.unwatch_table,
  weir.key_columns, weir.claim, weir.notify_relays, weir.set_notify;
begin
  drop schema weir;
exception when dependent_objects_still_exist or insufficient_privilege then
  null;
end;
end
$uninstall$;
`;
}
