create table consumer.log_partition (
  unread_from bigint not null,
  adopted_to bigint not null,
  end_offset bigint not null,
  partition integer not null,
  topic text collate "C" not null,
  log_id text collate "C",
  primary key (topic, partition)
);
comment on table consumer.log_partition is 'What Weir has seen of each partition of a Kafka topic, so that it notices when unread records disappear.';
comment on column consumer.log_partition.unread_from is
  'Deleting the offsets below this one loses nothing. They were already gone when Weir first saw the partition, or a checkpoint had passed them.';
comment on column consumer.log_partition.adopted_to is
  'If the partition had no checkpoint when Weir first saw it, its end at that time. Gaps below it may be older than the installation.';
comment on column consumer.log_partition.end_offset is 'The highest log end offset that Weir has seen.';
comment on column consumer.log_partition.log_id is 'The id of the topic. Null if the brokers have no topic ids.';
comment on index consumer.log_partition_pkey is 'Finds what is known about the partitions of a topic.';

alter table consumer.watermark add column verified_until timestamptz;
comment on column consumer.watermark.verified_until is
  'Like stored_until, which Weir 0.10 also raises past records that the log has lost. Null if only Weir 0.10 or older has written the row.';

alter table consumer.loss_period add column is_log_replaced boolean not null default true;
comment on table consumer.loss_period is 'Events that were accepted in this period may have left the event log before they were stored.';
comment on column consumer.loss_period.is_log_replaced is 'The topic was recreated or truncated, so Weir cannot count the lost records.';

create table consumer.lost_offsets (
  from_offset bigint not null,
  to_offset bigint not null,
  count bigint not null,
  since timestamptz not null,
  partition integer not null,
  topic text not null,
  primary key (topic, since, partition),
  foreign key (topic, since) references consumer.loss_period on delete cascade
);
comment on table consumer.lost_offsets is 'The offsets that each partition lost in a loss period. Unlike skips, these rows never expire.';
comment on column consumer.lost_offsets.to_offset is 'One past the last lost offset.';
comment on column consumer.lost_offsets.count is 'How many offsets of the range were lost. Compaction leaves records between them.';
comment on index consumer.lost_offsets_pkey is 'Lists the lost offsets of a topic, and finds a range to extend it.';

-- The watermark does not move while a loss is still to be recorded, so the losses of one incident share a period.
create function consumer.record_loss(lost_topic text, lost_partition integer, lost_from bigint, lost_to bigint) returns void
language sql as $$
  with period as (
    insert into consumer.loss_period (topic, since, until, is_log_replaced)
    values (lost_topic, coalesce((select verified_until from consumer.watermark where topic = lost_topic), '-infinity'), clock_timestamp(), false)
    on conflict (topic, since) do update set until = excluded.until, acknowledged_at = null
    returning since
  )
  insert into consumer.lost_offsets as known (topic, since, partition, from_offset, to_offset, count)
  select lost_topic, since, lost_partition, lost_from, lost_to, lost_to - lost_from from period
  on conflict (topic, since, partition) do update
  set from_offset = least(known.from_offset, excluded.from_offset), to_offset = greatest(known.to_offset, excluded.to_offset),
    count = known.count + excluded.count
$$;

create or replace function consumer.record_loss_period() returns trigger language plpgsql as $$
begin
  -- What was seen of the old log says nothing about the new one.
  delete from consumer.log_partition where topic = new.topic and partition = new.partition;
  insert into consumer.loss_period (topic, since, until)
  values (new.topic, coalesce((select stored_until from consumer.watermark where topic = new.topic), '-infinity'), clock_timestamp())
  on conflict (topic, since) do update set until = excluded.until, acknowledged_at = null, is_log_replaced = true;
  return null;
end $$;

create function consumer.record_lost_skip() returns trigger language plpgsql as $$
begin
  if tg_op = 'UPDATE' and new.recorded_at = old.recorded_at then
    if new.to_offset > old.to_offset then
      perform consumer.record_loss(new.topic, new.partition, old.to_offset, new.to_offset);
    end if;
  -- Reading a range again inserts the rest of an older skip with its original time.
  elsif new.recorded_at >= now() then
    perform consumer.record_loss(new.topic, new.partition, new.from_offset, new.to_offset);
  end if;
  return null;
end $$;

-- A trigger, so that the workers and servers of Weir 0.10 also report what they skip.
create trigger record_lost_skip after insert or update of to_offset on consumer.skip for each row
  when (new.kind = 'LOST') execute function consumer.record_lost_skip();

comment on column consumer.skip.kind is
  'NO_RECORD: control records or aborted transactions. LOST: deleted from the event log, by retention or compaction, before they were read. ELSEWHERE: the group had no checkpoint, and started at the event log''s committed offset. RESTART: skipped by a restart.';
