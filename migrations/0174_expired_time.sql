create table consumer.expired_time (
  expired_before timestamptz not null,
  had_events boolean not null,
  primary key (expired_before, had_events)
);
comment on table consumer.expired_time is
  'Times before which retention has removed all events, or is about to. Unlike the oldest period of the store, they do not go back when a late event arrives. Rows are kept forever.';
comment on column consumer.expired_time.had_events is
  'True for the end of a period that had events. False for the start of the retention period, which does not depend on any event.';
comment on index consumer.expired_time_pkey is 'Finds the latest time, for what an aggregation may lack.';
