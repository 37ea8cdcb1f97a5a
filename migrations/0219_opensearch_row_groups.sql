-- Row groups for the events in OpenSearch. While Weir 0.14 runs, neither ingest nor storing uses events.row_group.
alter table events.row_group
  add column opensearch_index integer,
  add column payload_bytes bigint,
  add column is_compressed boolean not null default false,
  add column is_small boolean not null default false,
  add column replaced_at timestamptz,
  -- Joining and erasing leave dead rows, which take space and can have erased values.
  set (autovacuum_vacuum_scale_factor = 0.01, toast.autovacuum_vacuum_scale_factor = 0.01);

create index row_group_totals_idx on events.row_group (opensearch_index, day) include (events, payload_bytes)
  where opensearch_index is not null and replaced_at is null;
create index row_group_small_idx on events.row_group (opensearch_index, day) where is_small;
create index row_group_replaced_idx on events.row_group (replaced_at) where replaced_at is not null;

comment on column events.row_group.opensearch_index is 'The id of the index that has all of its events. Null if PostgreSQL has them.';
comment on column events.row_group.payload_bytes is 'The size of the events'' payloads, if OpenSearch has them. An erasure lowers it.';
comment on column events.row_group.is_compressed is 'Whether each attribute, payload column and list column is compressed by itself, with Zstandard.';
comment on column events.row_group.is_small is 'Whether a worker is to join it with other small groups of its index and day.';
comment on column events.row_group.replaced_at is 'When it was joined into a larger group. It stays a little longer, for the queries that have listed it.';
comment on column events.row_group.payload_columns is 'The values in the events'' payloads, path by path. It is not compressed as a whole, so that one column can be read alone.';
comment on column events.row_group.list_columns is 'The values in the arrays of the events'' payloads, path by path. It is not compressed as a whole, so that one column can be read alone.';
comment on index events.row_group_totals_idx is 'Adds up the groups of each OpenSearch index and day, to compare them with the documents.';
comment on index events.row_group_small_idx is 'Finds the small groups to join.';
comment on index events.row_group_replaced_idx is 'Finds the joined groups to delete.';

create table events.opensearch_grouping (
  is_only boolean primary key default true check (is_only),
  version uuid not null default gen_random_uuid()
);

comment on table events.opensearch_grouping is 'Has one row once the events in OpenSearch have row groups, apart from their stale times.';
comment on column events.opensearch_grouping.version is
  'Changes when an erasure meets a document that is not committed. A worker that read the document earlier then inserts no group.';
comment on index events.opensearch_grouping_pkey is 'Allows only one row.';

create table events.opensearch_stale_time (
  id bigint generated always as identity primary key,
  marked_at timestamptz not null default clock_timestamp(),
  log bigint,
  "offset" bigint,
  partition integer,
  topic text collate "C",
  times int8multirange not null
);

comment on table events.opensearch_stale_time is
  'The event times at which the row groups may differ from the documents. Queries read the documents, until a worker has rebuilt the groups.';
comment on column events.opensearch_stale_time.times is 'In milliseconds since 1970.';
comment on column events.opensearch_stale_time."offset" is
  'With topic, partition and log: a document at these times that is not committed. The rebuild waits until storing has passed it.';
comment on index events.opensearch_stale_time_pkey is 'Deletes the rows that a rebuild has taken.';
