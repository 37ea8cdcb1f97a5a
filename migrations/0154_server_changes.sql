create table event_log.server_change (
  changed_at timestamptz not null,
  server text collate "C" primary key,
  passed jsonb not null
);
comment on table event_log.server_change is
  'How far the events topic had been stored each time that Weir found its database restarted, or on another server. A tail that had read further has read events that were lost.';
comment on column event_log.server_change.changed_at is 'When Weir noticed the change. It is at least a millisecond later than the change before.';
comment on column event_log.server_change.server is 'What event_log.current_server() returned after the change.';
comment on column event_log.server_change.passed is 'For each partition, the offset below which every record had been processed, as text.';
comment on index event_log.server_change_pkey is 'Finds whether the current server has a row, and allows it only one.';

create index server_change_time_idx on event_log.server_change (changed_at);
comment on index event_log.server_change_time_idx is 'Finds the latest change, for each lookup of the consumer group''s progress.';

create function event_log.current_server() returns text language sql stable as $$
  select concat(extract(epoch from pg_postmaster_start_time()), ' ', oid) from pg_database where datname = current_database()
$$;
comment on function event_log.current_server() is 'Changes when the server restarts, and when another server or a copy of the database takes its place.';

-- A cleared checkpoint has no high-water mark, but the end of its last era is the one that it had.
create function event_log.record_server_change() returns void language sql as $$
  insert into event_log.server_change (server, changed_at, passed)
  select event_log.current_server(),
    greatest(clock_timestamp(), (select max(changed_at) + interval '1 ms' from event_log.server_change)),
    (
      select coalesce(jsonb_object_agg(partition, passed::text), '{}') from (
        select c.partition, max(greatest(c.high_water, era.end_offset, 0)) as passed
        from consumer.checkpoint as c
        left join events.rollup_era as era on era.topic = c.topic and era.partition = c.partition and era.since >= c.log_since
        where c.topic = 'postgres~events' group by c.partition
      ) as partitions
    )
  where not exists (select from event_log.server_change where server = event_log.current_server())
  on conflict do nothing
$$;
comment on function event_log.record_server_change() is 'Adds the row of the current server, unless it exists.';

create function consumer.record_server_change() returns trigger language plpgsql as $$
begin
  perform event_log.record_server_change();
  return null;
end $$;

-- A worker must claim a partition again before it can store anything on another server, so the row is written before a tail
-- can see a reused offset. A trigger, so that this is also true for the workers of Weir 0.11.
create trigger record_server_change after insert or update of epoch on consumer.checkpoint for each row
  when (new.topic = 'postgres~events') execute function consumer.record_server_change();
