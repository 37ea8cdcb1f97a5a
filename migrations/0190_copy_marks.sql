-- A database is the original while admin.original has its oid and the oid of the type admin.mark. Say these are 100 and 900:
--
--   after                          database   admin.mark   admin.original   so it is
--   a failover or pg_upgrade       100        900          100, 900         the original
--   CREATE DATABASE ... TEMPLATE   950        900          100, 900         a copy
--   loading a dump                 100        110          100, 900         a copy
--   that copy's take-over          100        800          100, 800         the original
--
-- The take-over renews the type, because the next dump that is loaded into a new cluster would get 100 and 110 again.
select migration.lock_table('admin.original');

create function admin.database_oid() returns oid language sql stable
return (select oid from pg_catalog.pg_database where datname = current_database());

create function admin.renew_mark() returns oid language plpgsql as $$
begin
  drop type if exists admin.mark;
  create type admin.mark as enum ();
  comment on type admin.mark is 'Only its oid matters. Loading a dump gives it another oid, whereas a replica and pg_upgrade keep it.';
  return to_regtype('admin.mark');
end $$;
comment on function admin.renew_mark() is 'Gives admin.mark a new oid, and returns that oid.';
select admin.renew_mark();

alter table admin.original add column mark oid, add column database oid;
comment on column admin.original.mark is
  'The oid of admin.mark in the installation''s own database. Null if Weir 0.13 took this database for a loaded dump, and it has not taken over since.';
comment on column admin.original.database is
  'The oid of the installation''s own database. Null until a worker has run, so that an unused database can be a template.';

-- Until it is replaced below, admin.is_copy() gives the answer of Weir 0.13.
update admin.original set mark = to_regtype('admin.mark') where is_copy or not admin.is_copy();
update admin.original set database = admin.database_oid() where exists (select from consumer.checkpoint);
alter table admin.original drop column dump_load;
drop materialized view admin.dump_load;

create or replace function admin.is_copy() returns boolean language plpgsql as $$
begin
  return exists (
    select from admin.original
    where is_copy or (mark = to_regtype('admin.mark')) is not true or database <> admin.database_oid());
end $$;

create or replace function admin.become_original(new_place text) returns void language plpgsql as $$
begin
  if admin.is_copy() then
    -- A dump that was loaded with --disable-triggers leaves an ordinary trigger, which replication does not fire.
    alter table admin.original enable replica trigger follow_move;
    update admin.original set mark = admin.renew_mark(), database = admin.database_oid(), is_copy = false;
  end if;
  update admin.original set database = admin.database_oid(), place = coalesce(new_place, place)
  where database is null or place is distinct from coalesce(new_place, place);
end $$;

create function admin.follow_move() returns trigger language plpgsql as $$
begin
  -- A data-only dump is often loaded with session_replication_role = replica, which fires this trigger too.
  if not exists (select from pg_catalog.pg_stat_subscription where pid = pg_backend_pid()) then
    return new;
  end if;
  -- A copy stays a copy.
  if new.mark is null then
    return new;
  end if;
  -- The subscriber's schema came from a dump, so its mark needs renewing as in a take-over.
  new.mark := case tg_op when 'INSERT' then admin.renew_mark() else to_regtype('admin.mark')::oid end;
  new.database := admin.database_oid();
  return new;
end $$;
comment on function admin.follow_move() is 'Records the subscriber''s own oids, so that a move by logical replication makes no copy.';
create trigger follow_move before insert or update on admin.original for each row execute function admin.follow_move();
alter table admin.original enable replica trigger follow_move;
