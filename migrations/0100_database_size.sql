create table admin.database_size (
  day timestamptz primary key,
  bytes bigint not null,
  lowest_bytes bigint not null,
  capacity bigint,
  retention jsonb
);
comment on table admin.database_size is 'The last and the lowest size of the database on each recent UTC day, with the settings of the worker that measured it.';
comment on column admin.database_size.retention is 'The retention, and the size of each table partition that it will remove. Null if events are kept forever.';
