alter table consumer.loss_period add column is_failover boolean not null default false;
comment on column consumer.loss_period.is_failover is
  'The log is in this database, and lost its newest records in a failover or a restore. is_log_replaced is then true as well, so that Weir 0.11 reports a truncated topic.';

-- The period cannot start at the watermark, which a worker may have raised since the failover. It starts before a batch that
-- has survived and is older than the lost one. One minute allows for the servers' clocks, and one for the time that an event
-- takes to reach the log.
create function consumer.record_failover_loss(lost_topic text, lost_at timestamptz) returns boolean language plpgsql strict as $$
declare
  start timestamptz;
begin
  -- Every process that has lost a write reports the same failover.
  perform from event_log.topic where name = lost_topic for no key update;
  if exists (select from consumer.loss_period where topic = lost_topic and is_failover and until >= lost_at) then
    return false;
  end if;
  start := consumer.open_loss_period(lost_topic, (
    select max(appended_at) - interval '1 minute' from event_log.partition as p, lateral (
      select appended_at from event_log.batch
      where partition_id = p.id and appended_at < lost_at - interval '1 minute' order by end_offset desc limit 1
    ) as survivor
    where p.topic = lost_topic
  ), true);
  update consumer.loss_period set is_failover = true, until = greatest(until, lost_at) where topic = lost_topic and since = start;
  return true;
end $$;
comment on function consumer.record_failover_loss(text, timestamptz) is
  'Opens a loss period for an append that was made at lost_at and is missing. Returns false if a period already covers it.';
