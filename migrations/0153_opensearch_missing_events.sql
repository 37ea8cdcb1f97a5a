-- Keeps the result of comparing each OpenSearch index with the number of events that were committed to it.

alter table events.opensearch_index
  add column count_adjustment bigint not null default 0,
  add column missing_events bigint not null default 0;

comment on column events.opensearch_index.count_adjustment is
  'The index must have this many events more than opensearch_offsets counts. It rises for documents that no commit has counted, and falls when a loss is acknowledged.';
comment on column events.opensearch_index.missing_events is 'How many events the index lacked at the last check, unless that loss was acknowledged.';
