create materialized view admin.dump_load as select gen_random_uuid() as id;
comment on materialized view admin.dump_load is
  'One random id. Loading a dump computes another, whereas a replica and pg_upgrade keep it. After a move by logical replication it is not populated.';

create table admin.original (
  is_only boolean primary key default true check (is_only),
  dump_load uuid not null,
  place text,
  is_copy boolean not null default false
);
comment on table admin.original is 'One row: what tells the installation''s own database from a copy of it.';
comment on column admin.original.dump_load is 'The id in admin.dump_load of the installation''s own database.';
comment on column admin.original.place is 'Where a worker that uses Kafka or an outbox last found this database. Null if none has.';
comment on column admin.original.is_copy is '`weir restore` took this database for a copy.';
comment on index admin.original_pkey is 'Allows only one row.';
insert into admin.original (dump_load) select id from admin.dump_load;

create function admin.is_copy() returns boolean language plpgsql as $$
declare
  loaded uuid;
begin
  if (select relispopulated from pg_class where oid = 'admin.dump_load'::regclass) then
    select id into loaded from admin.dump_load;
  end if;
  return exists (select from admin.original where is_copy or dump_load <> loaded);
end $$;
comment on function admin.is_copy() is 'Whether this database is a copy that has not taken over from its original.';

create function admin.become_original(new_place text) returns void language plpgsql as $$
begin
  if not (select relispopulated from pg_class where oid = 'admin.dump_load'::regclass) then
    refresh materialized view admin.dump_load;
  end if;
  update admin.original set dump_load = id, place = coalesce(new_place, place), is_copy = false
  from admin.dump_load as loaded
  where is_copy or dump_load <> id or place is distinct from coalesce(new_place, place);
end $$;
comment on function admin.become_original(text) is 'Makes this the installation''s own database. A null place changes none.';
