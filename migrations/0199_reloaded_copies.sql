-- A data-only dump that is loaded into emptied tables brings back the row of admin.original, and changes no oid. So whatever
-- removes or inserts that row also drops admin.mark, which makes the database a copy. Both are needed: pg_restore
-- --disable-triggers hides the insert, and a schema-only dump leaves no row to remove.
select migration.lock_table('admin.original');

create function admin.drop_mark() returns trigger language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  -- Logical replication inserts the row too, and admin.follow_move() deals with that.
  if not exists (select from pg_stat_subscription where pid = pg_backend_pid()) then
    drop type if exists admin.mark;
  end if;
  return null;
end $$;
comment on function admin.drop_mark() is 'Makes the database a copy when its tables are emptied or loaded, except by logical replication.';
create trigger drop_mark after insert or delete or truncate on admin.original for each statement execute function admin.drop_mark();
alter table admin.original enable always trigger drop_mark;

create or replace function admin.become_original(new_place text) returns void language plpgsql as $$
begin
  if admin.is_copy() then
    -- A dump that was loaded with --disable-triggers leaves ordinary triggers, which do not fire in a replica's session.
    alter table admin.original enable replica trigger follow_move, enable always trigger drop_mark;
    update admin.original set mark = admin.renew_mark(), database = admin.database_oid(), is_copy = false;
  end if;
  update admin.original set database = admin.database_oid(), place = coalesce(new_place, place)
  where database is null or place is distinct from coalesce(new_place, place);
end $$;
