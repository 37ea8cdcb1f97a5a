alter table consumer.checkpoint add column last_record_offset bigint, add column last_record_checksum integer;
comment on column consumer.checkpoint.last_record_offset is 'The offset of the last record that the checkpoint has passed in this log. Null if it is not known.';
comment on column consumer.checkpoint.last_record_checksum is
  'The checksum of that record. If the log has a different record there, it has gone backwards and reused its offsets.';

create function consumer.forget_last_record() returns trigger language plpgsql as $$
begin
  new.last_record_offset := null;
  new.last_record_checksum := null;
  return new;
end $$;

-- A trigger, because a restart, a takeover, a process of Weir 0.10 and an operator's SQL can each accept another log.
create trigger forget_last_record before update of log_id, log_since on consumer.checkpoint for each row
  when (new.log_since <> old.log_since or (new.log_id is null and old.log_id is not null))
  execute function consumer.forget_last_record();
