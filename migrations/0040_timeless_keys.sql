-- An event without a time is stored under its receive time, which differs for each retry, so the primary key of events.event
-- cannot deduplicate it. This table can: it is not partitioned, so its key is unique across months.
create table events.timeless_key (
  event_hash uuid primary key,
  occurred_at timestamptz not null
);
comment on table events.timeless_key is 'One row for each source and id that was stored without a time.';
comment on column events.timeless_key.event_hash is 'A hash of the source and id, as in delivery.delivery.';
comment on column events.timeless_key.occurred_at is 'With the source and id: the key of the row in events.event.';
-- Retention deletes the keys of the months that it has removed.
create index timeless_key_time_idx on events.timeless_key (occurred_at);
