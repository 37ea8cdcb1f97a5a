import { CHANGE_FUNCTIONS_SQL } from "./change-sql.ts";
import { INBOX_SQL, UPGRADE_INBOX_SQL } from "./inbox-sql.ts";
import { ORDER_SQL } from "./order-sql.ts";
import { RECORD_FUNCTIONS_SQL } from "./record-sql.ts";
import { RELAY_FUNCTIONS_SQL } from "./relay-sql.ts";
import { SETTINGS_SQL } from "./settings-sql.ts";
import { SNAPSHOT_SQL } from "./snapshot-sql.ts";
import { DURABLE_COMMIT, ONE_AT_A_TIME, withBriefLocks } from "./sql-parts.ts";
import { TABLES_SQL } from "./tables-sql.ts";
import { VALIDATION_SQL } from "./validation-sql.ts";
import { UPGRADE_WATCHES_SQL, WATCH_FUNCTIONS_SQL } from "./watch-sql.ts";

/**
 * An installer rejects a higher version, which stops an application that runs an older SDK's installer at startup. So
 * raise it only if an older installer would break the schema.
 */
const VERSION = 2;

/** The SQL for whether the installed schema has version 2. It needs no grants, and holds after a schema-only load. */
export const IS_VERSION_2_SQL = `exists (
  select from pg_catalog.pg_proc where pronamespace = to_regnamespace('weir') and proname = 'snapshot_table')`;

/** The same for whether its functions are current. An older installer of version 2 puts its own functions back. */
export const IS_CURRENT_SQL = `exists (
  select from pg_catalog.pg_proc
  where pronamespace = to_regnamespace('weir') and proname = 'mark_handled' and prosrc like '%weir.subscriptions%')`;

const FUNCTIONS_SQL = [
  SETTINGS_SQL,
  VALIDATION_SQL,
  RELAY_FUNCTIONS_SQL,
  RECORD_FUNCTIONS_SQL,
  ORDER_SQL,
  CHANGE_FUNCTIONS_SQL,
  WATCH_FUNCTIONS_SQL,
  SNAPSHOT_SQL,
  INBOX_SQL,
].join("");

const NAMES = new Set(FUNCTIONS_SQL.match(/(?<=create or replace function weir\.)\w+/g));
/** The outbox's functions in pg_proc. The schema may also hold someone else's. */
const OWN_FUNCTIONS = `pg_proc where pronamespace = 'weir'::regnamespace and proname = any ('{${[...NAMES].join()}}')`;

/** The functions that write as the schema's owner on any caller's word. Using them takes a grant. */
const RESTRICTED_FUNCTIONS =
  "'{record_event,record_event_bytes,record_change,check_sequence,remember_sequence,mark_handled}'";

/**
 * Installs or upgrades the outbox schema, `weir`, in PostgreSQL 14 or newer. It is one statement, so it is atomic in
 * any migration tool. Running it again keeps the entries, the inbox, the grants and the watched tables.
 */
export const OUTBOX_INSTALL_SQL: string = `-- The Weir outbox, schema version ${VERSION}. Safe to run again.
do $install$
declare
  installed integer;
  other_schemas text;
  caller_path text;
  is_new boolean;
  was_version_2 boolean;
  old_functions oid[];
  added record;
  watch record;
  last_table regclass;
begin
${ONE_AT_A_TIME}
perform ${DURABLE_COMMIT};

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
-- Another role's functions on the search path must not run with the installer's rights.
caller_path := current_setting('search_path');
perform set_config('search_path', 'pg_catalog, pg_temp', true);

is_new := to_regclass('weir.outbox_version') is null;
if is_new then
  create table weir.outbox_version (version integer);
${TABLES_SQL}
end if;
-- A schema-only load leaves no row here, and a data-only load a second one. So the catalog says what is installed.
select max(version) into installed from weir.outbox_version;
if installed > ${VERSION} then
  raise exception 'The outbox has schema version %, which is newer than this installer (${VERSION}). Use a newer Weir.', installed;
end if;
was_version_2 := ${IS_VERSION_2_SQL};
old_functions := array(select oid from ${OWN_FUNCTIONS});

if to_regprocedure('weir.watch_table(regclass, text, text, text[], integer)') is not null then
  drop function weir.watch_table(regclass, text, text, text[], integer);
end if;
${FUNCTIONS_SQL}
-- Neither the installing role nor its default privileges decide who owns or may call a new function.
for added in
  select oid::regprocedure as signature, proname = any (${RESTRICTED_FUNCTIONS}) as is_restricted
  from ${OWN_FUNCTIONS} and oid <> all (old_functions)
loop
  execute format('alter function %s owner to %s', added.signature,
    (select relowner::regrole from pg_class where oid = 'weir.outbox'::regclass));
  execute format(
    case when added.is_restricted then 'revoke execute on function %s from public' else 'grant execute on function %s to public' end,
    added.signature);
end loop;

if is_new then
  create trigger notify_relays after insert on weir.outbox for each statement execute function weir.notify_relays();
end if;
perform weir.repair_sequence();

-- Last, because the application's writes wait from here until the commit.
${withBriefLocks(`${UPGRADE_INBOX_SQL}
        if not was_version_2 then
          -- Without a replica identity, a table that is in a publication cannot be changed.
          alter table weir.outbox_version replica identity full;
          create trigger check_sequence after insert on weir.published execute function weir.check_sequence();
          create trigger check_sequence after insert on weir.relays execute function weir.check_sequence();
        end if;
        if not exists (select from pg_trigger where tgrelid = 'weir.published'::regclass and tgname = 'remember_sequence') then
          create trigger remember_sequence before delete or truncate on weir.published execute function weir.remember_sequence();
        end if;
        ${UPGRADE_WATCHES_SQL}`)}

delete from weir.outbox_version where true;
insert into weir.outbox_version values (${VERSION});
perform set_config('search_path', caller_path, true);
end
$install$;
`;

/**
 * Returns a statement that removes the outbox, the inbox and the triggers on watched tables. Unless `force` is set, it fails and
 * changes nothing while entries are pending or poisoned. The schema stays if it holds other objects.
 */
export function outboxUninstallSql({ force = false }: { readonly force?: boolean } = {}): string {
  return `do $uninstall$
declare
  pending bigint;
  poisoned bigint;
  signature regprocedure;
begin
${ONE_AT_A_TIME}
if to_regclass('weir.outbox_version') is null then
  return;
end if;

-- Writers lock the inbox and a watched table before the outbox, so the same order avoids deadlocks.
${withBriefLocks(`drop table if exists weir.handled;
        drop function if exists weir.convert_change, weir.record_change, weir.record_partition_change cascade;
        lock table weir.outbox, weir.poisoned, weir.published, weir.relays, weir.outbox_version;`)}
select count(*) into pending from weir.outbox;
select count(*) into poisoned from weir.poisoned;
if pending + poisoned > 0 and not ${String(force)} then
  raise exception 'The outbox still has % pending and % poisoned entries, so it was not removed.', pending, poisoned
    using errcode = 'object_in_use', hint = 'Let a relay publish the pending entries, and requeue or discard the poisoned ones.';
end if;

drop table weir.outbox, weir.poisoned, weir.published, weir.relays, weir.outbox_version;
drop table if exists weir.highest_seq;
drop sequence weir.outbox_seq;
for signature in select oid from ${OWN_FUNCTIONS} loop
  execute 'drop function ' || signature::text;
end loop;
begin
  drop schema weir;
exception when dependent_objects_still_exist or insufficient_privilege then
  null;
end;
end
$uninstall$;
`;
}
