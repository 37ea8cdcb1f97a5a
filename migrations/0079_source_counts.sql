alter table admin.source
  add column duplicate_count bigint not null default 0,
  add column conflict_count bigint not null default 0,
  add column missing_id_count bigint not null default 0,
  add column missing_type_count bigint not null default 0;
comment on column admin.source.duplicate_count is 'Workers add to this and to conflict_count, in the transaction that records the repeats.';
