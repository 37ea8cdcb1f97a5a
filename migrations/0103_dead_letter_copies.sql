create table event_log.dead_letter_copy (
  topic text collate "C" not null,
  partition integer not null,
  "offset" bigint not null,
  written_at timestamptz not null,
  record bytea not null,
  -- Reads from a position in the dead-letter topic.
  primary key (topic, partition, "offset")
);
comment on table event_log.dead_letter_copy is 'The records of unresolved dead letters that the log in PostgreSQL has deleted, or soon will.';
comment on column event_log.dead_letter_copy.record is 'A batch of one, in the format of event-log/postgres/batch-format.ts.';
-- Finds the copies that are older than a retention that the operator has set since.
create index dead_letter_copy_age_idx on event_log.dead_letter_copy (written_at);

alter table consumer.dead_letter add column rewritten_at timestamptz;
comment on column consumer.dead_letter.rewritten_at is 'When a rewind or `weir log move` wrote it to the log again, which restarts its retention.';

create function event_log.delete_dead_letter_copy() returns trigger language plpgsql set enable_seqscan = off as $$
begin
  delete from event_log.dead_letter_copy
  where (topic, partition, "offset") = (old.letter_topic, old.letter_partition, old.letter_offset);
  return null;
end $$;

-- An erasure resolves a dead letter too. One that has a new position is in a log again.
create trigger delete_copy after update on consumer.dead_letter for each row
  when (old.replayed_at is null and old.resolved_at is null and (new.replayed_at is not null or new.resolved_at is not null
    or (new.letter_topic, new.letter_partition, new.letter_offset) <> (old.letter_topic, old.letter_partition, old.letter_offset)))
  execute function event_log.delete_dead_letter_copy();
