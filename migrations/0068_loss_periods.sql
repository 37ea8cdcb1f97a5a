create table consumer.watermark (
  topic text primary key,
  stored_until timestamptz not null
);
comment on table consumer.watermark is 'Every record that the topic accepted before this time has been processed.';

create table consumer.loss_period (
  topic text not null,
  since timestamptz not null,
  until timestamptz not null,
  acknowledged_at timestamptz,
  primary key (topic, since)
);
comment on table consumer.loss_period is
  'The topic was recreated or truncated, so events that were accepted in this period may be lost.';
comment on column consumer.loss_period.since is 'The watermark at the time, or -infinity if there was none.';

-- A trigger, because a restart, a takeover, a process of Weir 0.3 and an operator's SQL can each switch to a new log. The
-- watermark stands still until every partition has switched, so they all share one row.
create function consumer.record_loss_period() returns trigger language plpgsql as $$
begin
  insert into consumer.loss_period (topic, since, until)
  values (new.topic, coalesce((select stored_until from consumer.watermark where topic = new.topic), '-infinity'), clock_timestamp())
  on conflict (topic, since) do update set until = excluded.until, acknowledged_at = null;
  return null;
end $$;

-- An empty log_id marks a rejected log, and null an unknown one.
create trigger record_loss_period after update of log_id, log_since on consumer.checkpoint for each row
  when (new.log_since <> old.log_since or nullif(new.log_id, '') <> nullif(old.log_id, ''))
  execute function consumer.record_loss_period();
