create table consumer.short_part (
  id integer generated always as identity primary key,
  starts timestamptz not null,
  ends timestamptz not null,
  expired_before timestamptz,
  removed_before timestamptz,
  pattern text collate "C" not null,
  removed_types text[] collate "C" default '{}'
);
comment on table consumer.short_part is
  'The parts of table partitions whose events have the short retention. Each has the events of some sources, in the table events.event_short_ID. A row outlives its table, to say what has expired.';
comment on column consumer.short_part.starts is 'With ends: the range of occurred_at.';
comment on column consumer.short_part.expired_before is 'The end of the latest time that has expired, whether or not it had events.';
comment on column consumer.short_part.removed_before is 'The end of the latest expired time that had events.';
comment on column consumer.short_part.pattern is 'Its sources: one source, or a prefix and an asterisk.';
comment on column consumer.short_part.removed_types is 'The types of the removed events. Null if they are too many to list.';
comment on index consumer.short_part_pkey is 'Finds a part, to record what has expired.';

create table events.short_cleanup (day timestamptz primary key);
comment on table events.short_cleanup is
  'The days from which the short retention has removed events, and whose keys and small row groups a worker has yet to clean up.';
comment on index events.short_cleanup_pkey is 'Lists a day only once.';

-- Neither ingest nor storing uses this table.
alter table events.row_group add column short_part integer;
comment on column events.row_group.short_part is
  'The short part that has all of its events, so that the group can expire with them. Null if none of them is in a short part.';
