-- The event log of an installation without Kafka. With Kafka, these tables stay empty.
create schema event_log;

create table event_log.topic (
  name text primary key,
  id uuid not null default gen_random_uuid(),
  retention_ms bigint not null,
  restored_at timestamptz
);
comment on table event_log.topic is 'The topics of the event log, if it is in PostgreSQL.';
comment on column event_log.topic.id is 'Changes if the topic is recreated.';
comment on column event_log.topic.restored_at is 'When `weir restore` last ran. Offsets that were seen before then may now be those of other records.';

create table event_log.partition (
  id integer generated always as identity primary key,
  topic text not null references event_log.topic on delete cascade,
  partition integer not null,
  start_offset bigint not null default 0,
  -- Finds a topic's partitions, in the order in which they are locked.
  unique (topic, partition)
);
comment on table event_log.partition is 'The partitions of each topic. An append locks their rows but does not update them, so a long snapshot cannot slow it down.';
comment on column event_log.partition.start_offset is 'Retention has deleted the records below this offset.';

-- One plain table: an append then needs no table partition to exist, and retention takes no lock that pg_dump could hold up.
-- Nor does vacuum, as long as it does not truncate.
create table event_log.batch (
  partition_id integer not null,
  record_count integer not null,
  end_offset bigint not null,
  max_timestamp bigint not null,
  running_max_timestamp bigint not null,
  producer bigint not null,
  sequence bigint not null,
  appended_at timestamptz not null default now(),
  records bytea not null,
  -- Reads from an offset, and finds the end of a partition.
  primary key (partition_id, end_offset)
) with (toast_tuple_target = 8160, vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
-- Finds what an earlier attempt of an append has written.
create index batch_append_idx on event_log.batch (producer, sequence);
comment on table event_log.batch is 'The records that one append wrote to one partition. Rows are never updated.';
comment on column event_log.batch.end_offset is 'One past the offset of the last record.';
comment on column event_log.batch.max_timestamp is 'The latest timestamp of the records, in milliseconds since 1970.';
comment on column event_log.batch.running_max_timestamp is 'The same for this batch and all before it. It never decreases, so a binary search can find a time.';
comment on column event_log.batch.records is 'In the format of event-log/postgres/batch-format.ts.';

-- The default, pglz, would take longer than the rest of the append.
do $$
begin
  alter table event_log.batch alter records set compression lz4;
exception when feature_not_supported then
  alter table event_log.batch alter records set storage external;
end $$;

create view event_log.partition_range as
select p.id, p.topic, p.partition, p.start_offset, coalesce(last.end_offset, p.start_offset) as end_offset, last.running_max_timestamp
from event_log.partition as p
left join lateral (
  select end_offset, running_max_timestamp from event_log.batch
  where partition_id = p.id and end_offset > p.start_offset order by end_offset desc limit 1
) as last on true;
comment on view event_log.partition_range is 'Each partition with its first offset, and the offset that its next record gets.';

-- The locks are held until the commit is visible, so offsets have no gaps and appear in order. It is a function because the
-- statements after the lock need a snapshot that includes what the lock's previous holder wrote.
create function event_log.append(
  topic_name text, producer_id bigint, sequence_number bigint,
  partitions integer[], record_counts integer[], max_timestamps bigint[], contents bytea[]
) returns table (written_partition integer, first_offset bigint) language plpgsql as $$
declare
  locked integer[] := array(
    select id from event_log.partition where topic = topic_name and partition = any(partitions) order by partition for no key update
  );
begin
  -- After the locks, so that whoever changes the choice can wait for the appends in progress by locking the partitions.
  if admin.use_event_log('postgres') <> 'postgres' then
    raise object_not_in_prerequisite_state using message = 'this installation''s event log is Kafka. Set WEIR_KAFKA_BROKERS';
  end if;

  return query
  select p.partition, b.end_offset - b.record_count
  from event_log.batch as b join event_log.partition as p on p.id = b.partition_id
  where b.producer = producer_id and b.sequence = sequence_number;
  if found then return; end if;

  return query
  with placed as (
    select r.id, r.partition, r.end_offset as first, r.running_max_timestamp, given.position
    from unnest(partitions) with ordinality as given (partition, position)
    join event_log.partition_range as r on r.topic = topic_name and r.partition = given.partition
    where r.id = any(locked)
  ), inserted as (
    insert into event_log.batch (partition_id, record_count, end_offset, max_timestamp, running_max_timestamp, producer, sequence, records)
    select id, record_counts[position], first + record_counts[position], max_timestamps[position],
      greatest(running_max_timestamp, max_timestamps[position]), producer_id, sequence_number, contents[position]
    from placed
  )
  select partition, first from placed;
end $$;
comment on function event_log.append is 'Appends one batch to each of the partitions that exist, and returns their first offsets. A repeated call returns the same and writes nothing.';

create table event_log.member (
  id text primary key,
  group_id text not null,
  topic text not null,
  client_id text not null,
  host text not null,
  alive_until timestamptz not null
);
comment on table event_log.member is 'The members of the consumer groups. One that has missed its heartbeats no longer counts, and is deleted by the next that joins.';

create table event_log.assignment (
  id integer generated always as identity primary key,
  group_id text not null,
  topic text not null,
  partition integer not null,
  committed_offset bigint,
  owner text,
  epoch bigint not null default 0,
  lease_until timestamptz,
  -- Finds the partitions of a group.
  unique (group_id, topic, partition)
) with (fillfactor = 20);
comment on table event_log.assignment is 'For each consumer group and partition, the member that leases it and the committed offset.';
