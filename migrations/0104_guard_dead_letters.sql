-- A worker of Weir 0.5, whose feature level is 13, knows no copies of dead letters. Its retention would delete unresolved ones
-- without a copy, and its erasures would not search the copies.
create function event_log.guard_unresolved() returns trigger language plpgsql as $$
begin
  if exists (
    select from consumer.dead_letter
    where letter_topic = new.topic and letter_partition = new.partition
      and letter_offset >= old.start_offset and letter_offset < new.start_offset and replayed_at is null and resolved_at is null
  ) then
    raise object_not_in_prerequisite_state using message =
      'This version of Weir would delete unresolved dead letters. Upgrade it, or resolve the oldest ones.';
  end if;
  return new;
end $$;

-- Appends only lock this table's rows, so they do not wait for this.
create trigger guard_unresolved before update of start_offset on event_log.partition for each row
  when (current_setting('weir.feature_level', true) = '13') execute function event_log.guard_unresolved();

create function event_log.guard_copies() returns trigger language plpgsql as $$
begin
  if exists (select from event_log.dead_letter_copy) then
    raise object_not_in_prerequisite_state using message =
      'This version of Weir cannot erase from the copies of old dead letters. Upgrade it, or resolve them.';
  end if;
  return new;
end $$;

create trigger guard_copies before update of owner on admin.erasure for each row
  when (new.owner is not null and current_setting('weir.feature_level', true) = '13') execute function event_log.guard_copies();
