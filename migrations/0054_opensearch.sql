-- What the OpenSearch store keeps in PostgreSQL. The tables stay empty while PostgreSQL keeps the events.

create table events.opensearch_index (
  name text collate "C" primary key,
  days int4range not null,
  -- Finds the indices of a time range, and gives each event exactly one.
  constraint opensearch_index_days exclude using gist (days with &&)
);

comment on table events.opensearch_index is 'The OpenSearch indices that hold events.';
comment on column events.opensearch_index.name is 'The alias through which the index is read and written.';
comment on column events.opensearch_index.days is 'The event times that it holds, in days since 1970.';

create table events.committed_offsets (
  log bigint not null,
  commits bigint not null default 1,
  partition integer not null,
  topic text collate "C" not null,
  offsets int8multirange not null,
  -- Each batch extends its row. A duplicate reads the row of the stored event.
  primary key (topic, partition, log)
) with (fillfactor = 50);

comment on table events.committed_offsets is
  'The offsets that were read and committed with their deliveries. A document from any other offset is not committed yet.';
comment on column events.committed_offsets.log is 'The checkpoint''s log_since in microseconds since 1970, or 0 for a topic''s first log.';
comment on column events.committed_offsets.commits is 'Counts the updates, so that readers know when to refresh the indices.';
