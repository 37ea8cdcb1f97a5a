-- Opens or extends a loss period, and returns its start. The start is also its key, so if a period with that start was already
-- acknowledged, the new one starts a microsecond earlier. A start at or before 1970 means that the start is unknown.
create function consumer.open_loss_period(lost_topic text, watermark timestamptz, is_replaced boolean) returns timestamptz
language plpgsql as $$
declare
  start timestamptz := coalesce(watermark, '-infinity');
begin
  while exists (select from consumer.loss_period where topic = lost_topic and since = start and acknowledged_at is not null) loop
    start := case when isfinite(start) then start - interval '1 microsecond' else 'epoch' end;
  end loop;
  insert into consumer.loss_period as known (topic, since, until, is_log_replaced) values (lost_topic, start, clock_timestamp(), is_replaced)
  on conflict (topic, since) do update
  set until = excluded.until, acknowledged_at = null, is_log_replaced = known.is_log_replaced or is_replaced;
  return start;
end $$;

comment on column consumer.loss_period.since is 'The watermark at the time. If there was none, -infinity or a time at the start of 1970.';

create or replace function consumer.record_loss(lost_topic text, lost_partition integer, lost_from bigint, lost_to bigint) returns void
language sql as $$
  insert into consumer.lost_offsets as known (topic, since, partition, from_offset, to_offset, count)
  values (
    lost_topic, consumer.open_loss_period(lost_topic, (select verified_until from consumer.watermark where topic = lost_topic), false),
    lost_partition, lost_from, lost_to, lost_to - lost_from)
  on conflict (topic, since, partition) do update
  set from_offset = least(known.from_offset, excluded.from_offset), to_offset = greatest(known.to_offset, excluded.to_offset),
    count = known.count + excluded.count
$$;

create or replace function consumer.record_loss_period() returns trigger language plpgsql as $$
begin
  -- What was seen of the old log says nothing about the new one.
  delete from consumer.log_partition where topic = new.topic and partition = new.partition;
  perform consumer.open_loss_period(new.topic, (select stored_until from consumer.watermark where topic = new.topic), true);
  return null;
end $$;
