-- Counts the events that are committed to each OpenSearch index, so that Weir notices when an index has fewer.

alter table events.opensearch_offsets add column events bigint not null default 0;

comment on column events.opensearch_offsets.events is
  'How many documents the commits have added to the index. Weir 0.11 and earlier, a move and a reread do not count theirs.';
