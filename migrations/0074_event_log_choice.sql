create table admin.event_log (
  is_only boolean primary key default true check (is_only),
  kind text not null check (kind in ('kafka', 'postgres')),
  is_used boolean not null default false
);
comment on table admin.event_log is 'One row: which event log this installation has. `weir migrate` adds it to a new database.';
comment on column admin.event_log.is_used is 'The log may have records, so `weir migrate` can no longer choose the other.';

-- An earlier release created this database. Kafka may have acknowledged events of which it has no trace.
insert into admin.event_log (kind, is_used) select 'kafka', true where to_regclass('migration.new_database') is null;
drop table if exists migration.new_database;

-- Returns the installation's event log, and marks it as used if it is the wanted one. Only the first call takes a lock.
create function admin.use_event_log(wanted text) returns text language plpgsql as $$
declare
  installed text := (select kind from admin.event_log where is_used);
begin
  if installed is null then
    insert into admin.event_log as log (kind, is_used) values (wanted, true)
    on conflict (is_only) do update set is_used = log.is_used or log.kind = wanted
    returning kind into installed;
  end if;
  return installed;
end $$;
