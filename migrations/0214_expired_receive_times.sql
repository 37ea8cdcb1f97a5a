select migration.lock_table('events.log_floor');

create table consumer.expired_receive_time (
  latest timestamptz not null,
  retention text collate "C" primary key check (retention in ('long', 'short'))
);
comment on table consumer.expired_receive_time is
  'For each kind of retention, when the last of the events that it has removed was received, if that was after the end of its period. Otherwise it can be earlier.';
comment on index consumer.expired_receive_time_pkey is 'Finds the row of a retention, to raise its time.';

-- The log floor has the receive_time of the removed event with the highest offset. Other removed events can have been received
-- later only if that event was a replay, or if they came from a log that has been replaced.
create function consumer.estimate_expired_receive_time() returns void language sql as $$
  insert into consumer.expired_receive_time as known (latest, retention)
  select latest, retention
  from unnest(array['long', 'short']) as retention, greatest(
    (select max(receive_time) from events.log_floor),
    (select max(replayed_at) from consumer.replay join events.log_floor as floor
      on floor.topic = to_topic and floor.partition = to_partition and to_offset < next_offset),
    (select max(cutoff) from consumer.retention),
    (select max(log_since) from consumer.checkpoint)
  ) as latest
  where isfinite(latest)
  on conflict (retention) do update set latest = greatest(known.latest, excluded.latest)
$$;
comment on function consumer.estimate_expired_receive_time is
  'Raises consumer.expired_receive_time to an upper bound, for the expiries of Weir 0.14 and earlier, which record none.';

create function consumer.note_older_expiry() returns trigger language plpgsql as $$
begin
  perform consumer.estimate_expired_receive_time();
  return null;
end $$;

create trigger note_older_expiry after insert on events.log_floor for each statement
  when (current_setting('weir.feature_level', true) = '34') execute function consumer.note_older_expiry();

select consumer.estimate_expired_receive_time()
where exists (select from events.log_floor) or exists (select from consumer.expired_time where had_events)
  or exists (select from consumer.short_part where removed_before is not null);

comment on column consumer.dead_letter.tenant is
  'The tenant of a conflict, or of an event that the store rejected. Erasing an event clears a conflict with it only if both have the same tenant.';
