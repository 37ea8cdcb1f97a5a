-- The lookup of an earlier attempt has no join, so that only batch_append_idx can serve it. With one, a plan that was made
-- while the log was empty read the whole primary key for every append.
create or replace function event_log.append(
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
  select (select partition from event_log.partition where id = partition_id), end_offset - record_count
  from event_log.batch where producer = producer_id and sequence = sequence_number;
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
