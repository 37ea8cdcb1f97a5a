select migration.lock_table('events.opensearch_index');

-- A process of Weir 0.14 would take a short index for the only one of its day. It is shut out before the first is created.
alter table events.opensearch_index
  add column pattern text collate "C",
  drop constraint opensearch_index_days,
  add constraint opensearch_index_days exclude using gist (days with &&) where (pattern is null);
comment on column events.opensearch_index.pattern is
  'For a short index, the sources whose events it has for one day, as in consumer.short_part. Null for a long index, which has all other events of its days.';
comment on index events.opensearch_index_days is 'Allows only one long index for each day.';

create table events.opensearch_day (
  day integer primary key,
  sources text[] collate "C"
);
comment on table events.opensearch_day is
  'The sources that may have documents in the long index of a day. A worker adds a source before it writes the first, and no short part may then begin for that source and day.';
comment on column events.opensearch_day.day is 'In days since 1970.';
comment on column events.opensearch_day.sources is 'Null if they are too many to list.';
comment on index events.opensearch_day_pkey is 'Finds the days of a batch, and those that a new short part would cover.';

-- Neither ingest nor the storing of Weir 0.14 uses this table.
alter table consumer.short_part add column is_dropped boolean;
comment on table consumer.short_part is
  'The sources and times whose events have the short retention. They are in the table events.event_short_ID, or in short indices. A row outlives them, to say what has expired.';
comment on column consumer.short_part.is_dropped is
  'Whether it takes no more events. It is set for OpenSearch, also during a move. While it is null, a part is dropped if its table is gone.';
