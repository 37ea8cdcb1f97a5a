create table admin.cursor_key (
  id boolean primary key default true check (id),
  key bytea not null
);
comment on table admin.cursor_key is 'One row: the key that encrypts the cursors and page tokens of tenants. It grants no access to events.';
comment on column admin.cursor_key.id is 'Always true, so that there is only one row.';

-- Two random UUIDs have 244 random bits, and need no extension.
insert into admin.cursor_key (key) values (uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()));
