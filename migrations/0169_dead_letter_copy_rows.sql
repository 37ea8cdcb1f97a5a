-- A row that is replaced for a new log can keep its position, and must not keep the earlier record's copy.
create or replace trigger delete_copy after update on consumer.dead_letter for each row
  when (old.replayed_at is null and old.resolved_at is null and (new.replayed_at is not null or new.resolved_at is not null
    or (new.letter_topic, new.letter_partition, new.letter_offset, new.recorded_at)
      <> (old.letter_topic, old.letter_partition, old.letter_offset, old.recorded_at)))
  execute function event_log.delete_dead_letter_copy();
comment on column consumer.dead_letter.rewritten_at is 'Unused, but Weir 0.12 names it in its statements.';

-- Weir 0.12 deletes copies by written_at if the topic's retention is set, so the default keeps new copies from it.
alter table event_log.dead_letter_copy
  add column row_recorded_at timestamptz not null default '-infinity',
  alter column written_at set default 'infinity';
comment on table event_log.dead_letter_copy is 'The records of unresolved dead letters, by their position in the dead-letter topic of either log.';
comment on column event_log.dead_letter_copy.row_recorded_at is 'The recorded_at of its row in consumer.dead_letter, because Kafka can reuse an offset. It is -infinity if Weir 0.12 or older made the copy.';
comment on column event_log.dead_letter_copy.written_at is 'Unused, but Weir 0.12 names it in its statements.';
comment on index event_log.dead_letter_copy_age_idx is 'Lets Weir 0.12 find the copies that are older than the retention.';

create or replace function event_log.delete_dead_letter_copy() returns trigger language plpgsql set enable_seqscan = off as $$
begin
  delete from event_log.dead_letter_copy
  where (topic, partition, "offset") = (old.letter_topic, old.letter_partition, old.letter_offset)
    and row_recorded_at in (old.recorded_at, '-infinity');
  return null;
end $$;
